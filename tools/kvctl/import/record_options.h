/* The options that import and export share. */
#ifndef KVCTL_RECORD_OPTIONS_H
#define KVCTL_RECORD_OPTIONS_H

#include "../kvctl.h"
#include "record.h"

/* Sets *format from --format, else from the extension of path, else to RECORD_ANY. path may be
   NULL. Sets *delimiter from --delimiter, else to 0. Returns an exit code. */
int record_options(const kvctl *ctl, const char *path, enum record_format *format, char *delimiter);

#endif
