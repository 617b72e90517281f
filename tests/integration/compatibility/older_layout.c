/*
 * See older_layout.h. This file has the layout of today's kv.h.
 */
#include <kv.h>

#include "integration/compatibility/older_layout.h"

#define FIELD KVT_LAYOUT_FIELD
#define VALUE KVT_LAYOUT_VALUE

const kvt_layout kvt_layout_today[] = {
#include "older/fields.h"
    {NULL, 0, 0}};
