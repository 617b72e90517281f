/*
 * Handles SIGINT, SIGTERM and SIGHUP: the program ends only after all processes that it has started
 * have ended and all files are removed. It checks for interrupts between two steps.
 */
#ifndef BENCH_INTERRUPTS_H
#define BENCH_INTERRUPTS_H

/** Installs the handlers. Blocking calls then return early on an interrupt. */
void interrupts_catch(void);
bool interrupts_pending(void);

#endif
