/* Isolates a statically linked program from the host's libraries (static_build.h). */
#include "io/startup/static_build.h"

#ifdef SYN_STATIC

#include "utils/assert.h"

#include <nss.h>
#include <openssl/crypto.h>
#include <stdbool.h>

void static_build_init(void)
{
    /* These two services are built into glibc. Any other one in nsswitch.conf would be loaded with dlopen. */
    bool configured = __nss_configure_lookup("hosts", "files dns") == 0 &&
                      __nss_configure_lookup("passwd", "files") == 0 && __nss_configure_lookup("group", "files") == 0 &&
                      __nss_configure_lookup("services", "files") == 0 &&
                      OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL) == 1;
    syn_assert(configured);
}

#else

void static_build_init(void) {}

#endif
