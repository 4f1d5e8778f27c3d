/* Ends a simulation in which one event never returns, such as a node's endless loop. Virtual time stands still during
 * an event, so no checker can notice that. The limit is in CPU time, so it does not depend on the machine's load. */
#ifndef SYN_SIM_WATCHDOG_H
#define SYN_SIM_WATCHDOG_H

/* Starts the watchdog's timer in this process. A child of fork() must start its own. */
void watchdog_start(void);

/* These calls enclose an event. If it uses 30 s of CPU time, the process prints the reason and aborts. */
void watchdog_begin_event(void);
void watchdog_end_event(void);

#endif
