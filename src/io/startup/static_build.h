/* Start-up of the statically linked program that the tarballs contain (tools/archive.sh). */
#ifndef SYN_IO_STARTUP_STATIC_BUILD_H
#define SYN_IO_STARTUP_STATIC_BUILD_H

/* Keeps the C library and OpenSSL from loading modules of the host, which were built for other versions of them and
 * can crash a static program. Host names then come from /etc/hosts and DNS, and accounts from /etc/passwd and
 * /etc/group. OpenSSL's configuration file is not read. Must be called first in main. Does nothing in other builds. */
void static_build_init(void);

#endif
