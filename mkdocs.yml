# Builds the manual as a searchable site that loads nothing from the internet.
#
#   tools/setup.sh site     installs MkDocs
#   mkdocs build            writes the site to build-site/, and fails if a link or an anchor is broken
#   mkdocs serve            serves it at http://127.0.0.1:8100; the search needs a web server
site_name: Synaxis
site_dir: build-site
dev_addr: 127.0.0.1:8100
strict: true
use_directory_urls: false
theme:
  name: mkdocs # In Debian 12, the theme readthedocs refers to scripts that the package lacks.
  highlightjs: false # The theme would load it from a CDN.
  navigation_depth: 3
hooks:
  - tools/docs/site_hooks.py

# Paths are relative to the repository. A pattern stands for the matching pages that no other entry names.
nav:
  - Home: README.md
  - Start:
      - docs/tour.md
      - docs/concepts.md
      - docs/clients.md
      - docs/gateway.md
      - docs/gateway-outages.md
      - docs/python-client.md
      - docs/node-client.md
      - docs/c-client.md
      - docs/promises.md
  - Use:
      - docs/tasks.md
      - docs/django.md
      - docs/schedules.md
      - docs/job-libraries.md
      - docs/queues.md
      - docs/locks.md
      - docs/cache.md
      - docs/transactions.md
      - docs/pubsub.md
      - docs/http.md
      - docs/redis.md
      - docs/sentinel.md
      - docs/import.md
      - docs/export.md
      - docs/migrate.md
      - examples/**/*.md
  - Operate:
      - docs/install.md
      - docs/containers.md
      - docs/kubernetes.md
      - docs/configuration.md
      - docs/sizing.md
      - docs/tenants.md
      - docs/performance.md
      - docs/operating.md
      - docs/monitoring.md
      - docs/console.md
      - docs/scaling.md
      - docs/zones.md
      - docs/upgrading.md
      - docs/backup.md
      - docs/archive.md
      - docs/undo.md
      - docs/archive-copy.md
      - docs/standby.md
      - docs/recovery.md
      - docs/troubleshooting.md
  - Secure:
      - docs/security.md
      - docs/tls.md
      - docs/users.md
      - docs/pbft.md
      - SECURITY.md
  - Reference:
      - docs/commands.md
      - docs/command-line.md
      - docs/settings.md
      - docs/limits.md
      - docs/errors.md
      - docs/metrics.md
      - docs/log.md
      - docs/access-rules.md
      - docs/install-by-hand.md
      - docs/standby-by-hand.md
      - CHANGELOG.md
      - docs/older-releases.md
      - docs/*.md
  - Internals:
      - docs/internals/architecture.md
      - docs/internals/glossary.md
      - docs/internals/faulty-nodes.md
      - docs/internals/*.md
  - Contribute:
      - CONTRIBUTING.md
      - tests/README.md
      - tools/README.md
      - bench/README.md
      - bench/methods.md
      - bench/libraries/README.md
      - deploy/README.md
      - docker/README.md
