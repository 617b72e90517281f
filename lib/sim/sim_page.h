/*
 * Pages of the simulated disk: 4 KiB each, reference-counted, shared by files and disks, and copied
 * on write. NULL stands for a page of zeros.
 *
 * Private to the simulated disk. One thread.
 */
#ifndef KVI_SIM_PAGE_H
#define KVI_SIM_PAGE_H

#include "system/base/mem.h"

#define KVI_SIM_PAGE   4096u
#define KVI_SIM_SECTOR 512u

typedef struct kvi_sim_page {
    uint32_t refs;
    uint8_t bytes[KVI_SIM_PAGE];
} kvi_sim_page;

/** Replaces the reference at *at by a reference to `page`. Both *at and `page` may be NULL. */
void kvi_sim_page_replace(kvi_sim_page **at, kvi_sim_page *page, const kvi_mem *mem);

/** Makes the page *at unshared, by copying it if it has other references. If *at is NULL, creates a
 *  page of zeros. KV_OK or KV_ENOMEM. */
int kvi_sim_page_own(kvi_sim_page **at, const kvi_mem *mem) KVI_NODISCARD;

#endif
