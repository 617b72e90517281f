/*
 * Makes the system's headers declare their non-POSIX functions too. A source file must include this
 * header first.
 */
#ifndef KVI_BASE_EXTENSIONS_H
#define KVI_BASE_EXTENSIONS_H

#ifndef __linux__
#undef _POSIX_C_SOURCE /* macOS and FreeBSD declare everything unless this is defined */
#elif !defined(_GNU_SOURCE)
#define _GNU_SOURCE
#endif

#include "base_native.h"

#endif
