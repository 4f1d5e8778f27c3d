# The program `synaxis`: server, command line tool and health check in one image.
#
#   docker build -t synaxis .
#
# BASE is any Debian 12. Both stages install with apt, as BASE is set up for it. Plain enough for the builder of Docker 20.10.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS build
WORKDIR /src
COPY tools/setup.sh tools/
RUN tools/setup.sh run && rm -rf /var/lib/apt/lists/*
COPY . .
# Beside the program goes a list of the packages whose libraries it is linked with.
RUN meson setup build -Dtests=disabled \
    && ninja -C build synaxis \
    && install -D --strip build/synaxis /out/usr/bin/synaxis \
    && install -D -m 644 LICENSE /out/usr/share/doc/synaxis/LICENSE \
    && tools/licenses.sh /out/usr/share/doc/synaxis/licenses \
    && ldd build/synaxis | awk '$2 == "=>" { print "*/" $1 }' | xargs dpkg-query -S | cut -d: -f1 | sort -u >/out/packages

FROM ${BASE}
COPY --from=build /out/packages /tmp/
# The Helm chart's upgrade job calls Kubernetes with curl and jq. Schedules need tzdata.
# Import and export verify a hosted Redis with ca-certificates.
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive xargs apt-get install -y --no-install-recommends ca-certificates curl jq tzdata </tmp/packages \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /tmp/packages \
    && useradd --system --uid 10001 --user-group --no-create-home --home-dir /var/lib/synaxis synaxis \
    && install -d -m 750 -o synaxis -g synaxis /var/lib/synaxis
COPY --from=build /out/usr /usr
ENV SYNAXIS_NODE_HOST=0.0.0.0 SYNAXIS_DATA_DIR=/var/lib/synaxis
# By number: Kubernetes cannot tell whether a name is root.
USER 10001:10001
WORKDIR /var/lib/synaxis
VOLUME /var/lib/synaxis
EXPOSE 7379 7380 8000
STOPSIGNAL SIGTERM
# The retries outlast a command that blocks the node until the default WORK_CEILING.
HEALTHCHECK --interval=5s --timeout=5s --retries=8 --start-period=60s CMD ["synaxis", "healthcheck"]
ENTRYPOINT ["synaxis"]
CMD ["server"]
