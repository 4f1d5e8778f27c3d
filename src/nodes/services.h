/* The list of the built-in services. services.c makes SERVICES from it; test programs that replace that file add to the
 * list or wrap its members. */
#ifndef SYN_NODES_SERVICES_H
#define SYN_NODES_SERVICES_H

#include "nodes/service.h"

/* Hooks are called in this order, and a snapshot stores the machines in this order. The command engine comes after
 * the services whose state it uses, and whose replies may still be waiting. */
#define BUILTIN_SERVICES(X)                                                                                            \
    X(LOCK_SERVICE)                                                                                                    \
    X(QUEUE_SERVICE)                                                                                                   \
    X(CACHE_SERVICE)                                                                                                   \
    X(ACCESS_SERVICE)                                                                                                  \
    X(LEVEL_SERVICE)                                                                                                   \
    X(ENGINE_SERVICE)

#define SERVICE_DECLARATION(name) extern const struct service name;
BUILTIN_SERVICES(SERVICE_DECLARATION)

/* Expands to one element of the initializer of SERVICES. */
#define SERVICE_ADDRESS(name) &(name),

#endif
