/*
 * Copies of directories on a simulated disk, as an operator makes and restores them. No store may
 * be open in a directory that is replaced.
 */
#ifndef KVT_SIM_COPIED_DIRS_H
#define KVT_SIM_COPIED_DIRS_H

#include <kv_sim.h>

#define KVT_STORE_DIR "store" /* where kv_sim_open() opens a store */

/** Calls each with the name of every file in a directory. each may remove files. */
void kvt_each_file(kv_sim *sim, unsigned machine, const char *dir,
                   void (*each)(kv_sim *sim, unsigned machine, const char *dir, const char *name));

/** Makes `to` a copy of `from`, and removes the files that it had. */
void kvt_copy_dir(kv_sim *sim, unsigned machine, const char *from, const char *to);
/** Does the same from the disk of one machine to that of another. */
void kvt_copy_dir_to(kv_sim *sim, unsigned machine, const char *from, unsigned other,
                     const char *to);

#endif
