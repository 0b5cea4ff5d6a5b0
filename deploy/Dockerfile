# The announced programs as a node, the operator's program, the verifying load and the outside world.
# A program of yours is packed the same way: its own product in place of `announced`.
#
#   docker build -f deploy/Dockerfile -t apus .
#
# Both base images can be made without a registry: deploy/base-images.

FROM swift:6.3-bookworm AS build
WORKDIR /apus
COPY Scripts/install-missing Scripts/install-missing
RUN Scripts/install-missing libsqlite3-dev libuv1-dev libssl-dev zlib1g-dev
COPY Package.swift ./
COPY Sources Sources
COPY Tests Tests
# The inspector has the modules of the JavaScript client.
COPY clients/javascript/src clients/javascript/src
COPY inspector inspector
COPY Examples Examples
COPY Template Template
COPY Benchmarks/Sources Benchmarks/Sources
# The cache keeps the compiled dependencies, so a rebuild compiles only changed modules. It needs BuildKit.
RUN --mount=type=cache,target=/apus/.build,sharing=locked \
    for product in announced apus apus-load apus-probe outside-world; do \
        SWIFT_DETERMINISTIC_HASHING=1 swift build -c release --static-swift-stdlib --product "$product" || exit 1; \
        install -D ".build/release/$product" "/out/$product" || exit 1; \
    done
# The node keeps its debug information, from which llvm-symbolizer reads the file and line of a trap.
RUN cd /out && strip apus apus-load apus-probe outside-world && install "$(command -v llvm-symbolizer)" .
COPY deploy/chaos/faults.c deploy/chaos/faults.c
RUN cc -std=c11 -O2 -Wall -Wextra -Werror -shared -fPIC -o /out/libchaos.so deploy/chaos/faults.c

FROM debian:bookworm-slim AS runtime
COPY Scripts/install-missing /usr/local/sbin/install-missing
RUN install-missing ca-certificates libsqlite3-0 libssl3 libuv1 tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 7420 apus \
    && useradd --system --uid 7420 --gid apus --home-dir /var/lib/apus --shell /usr/sbin/nologin apus \
    && install -d -o apus -g apus -m 0750 /var/lib/apus
COPY --from=build /out/announced /out/apus /out/apus-load /out/apus-probe /out/outside-world /usr/local/bin/
COPY --from=build /out/llvm-symbolizer /usr/local/bin/
COPY deploy/cluster-init /usr/local/bin/cluster-init
USER apus
ENV APUS_DATA=/var/lib/apus APUS_LISTEN=0.0.0.0:7420
VOLUME /var/lib/apus
EXPOSE 7420 7430
# Healthy is a node that serves: one that is alone, or a member of a cluster.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["apus", "status", "--node", "http://127.0.0.1:7420"]
STOPSIGNAL SIGTERM
CMD ["announced", "serve"]

# With a library under the C library that slow, kill or set wrong clocks on demand: for deploy/chaos only.
FROM runtime AS chaos
USER root
RUN install-missing curl && rm -rf /var/lib/apt/lists/*
USER apus
COPY --from=build /out/libchaos.so /usr/local/lib/libchaos.so

# What is built when no target is named.
FROM runtime
