# Makes Compose refuse a choice that the operator has not made, before it changes any container.
#
# A node extends the entry whose name has a variable's value. Only the acceptable values have an entry, so for any other
# Compose prints the name that it did not find. That name is worded as the error message.

services:
  SYNAXIS_ALLOW_NO_TLS-must-be-yes-or-no-but-is-yes: {}
  SYNAXIS_ALLOW_NO_TLS-must-be-yes-or-no-but-is-no:
    extends: {service: "set-SYNAXIS_ALLOW_NO_TLS-to-yes-to-publish-unencrypted-ports-on-${SYNAXIS_BIND:-127.0.0.1}"}
  set-SYNAXIS_ALLOW_NO_TLS-to-yes-to-publish-unencrypted-ports-on-127.0.0.1: {}
  SYNAXIS_MANUAL_BACKUPS-must-be-yes-but-is-yes: {}
