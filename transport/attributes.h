/*
 * Attributes by which gcc and clang check the arguments of a function.
 */
#ifndef KVI_TRANSPORT_ATTRIBUTES_H
#define KVI_TRANSPORT_ATTRIBUTES_H

#ifdef __clang__
#define KVI_TCP_PRINTF(fmt, args) __attribute__((format(printf, fmt, args)))
#else /* for gcc, "printf" means the formats of the system's oldest C library, which may lack %zu */
#define KVI_TCP_PRINTF(fmt, args) __attribute__((format(gnu_printf, fmt, args)))
#endif
#define KVI_TCP_FIELDS __attribute__((sentinel))

#endif
