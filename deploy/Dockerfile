# Builds four images:
#
#   runtime   the example node and the `apus` command (the default target)
#   tools     adds the mock services and the verifying load
#   chaos     adds a library that injects disk and clock faults
#   debug     the node, `apus` and the mock services without optimization, for a first trial
#
#   docker build -f deploy/Dockerfile -t apus .
#
# To package your own program, start from the Dockerfile that `apus new` creates.
# If no registry is reachable, create the two base images with deploy/base-images.

FROM swift:6.3-bookworm AS source
WORKDIR /apus
COPY Scripts/install-missing Scripts/build-quietly Scripts/build-release Scripts/debug-flags Scripts/
RUN Scripts/install-missing libsqlite3-dev libuv1-dev libssl-dev zlib1g-dev
COPY Package.swift ./
COPY Sources Sources
# SwiftPM requires the sources of every target, including the tests.
COPY Tests Tests
# The inspector embeds the JavaScript client.
COPY clients/javascript/src clients/javascript/src
COPY inspector inspector
COPY Examples Examples
COPY Template Template
COPY Benchmarks/Sources Benchmarks/Sources

# The caches keep compiled modules between builds. They require BuildKit.
FROM source AS build-debug
RUN --mount=type=cache,target=/apus/.build-debug,sharing=locked \
    for product in example-node apus mock-services; do \
        Scripts/build-quietly .build-debug/build.log env SWIFT_DETERMINISTIC_HASHING=1 swift build \
            --scratch-path .build-debug $(Scripts/debug-flags) --disable-index-store --static-swift-stdlib \
            --build-system native --enable-all-traits --product $product \
        && install -D -t /out .build-debug/debug/$product || exit; \
    done

FROM source AS build
RUN --mount=type=cache,target=/apus/.build-dist,sharing=locked \
    Scripts/build-release example-node apus \
    && install -D -t /out .build-dist/release/example-node .build-dist/release/apus \
    && install -D -m 644 -t /versions Package.resolved
# The node keeps the debug information from which llvm-symbolizer reads the file and line of a trap.
# That information also names the functions, so the node needs no symbol table.
RUN objcopy --compress-debug-sections --strip-all --keep-section '.debug_*' \
        --keep-section '!.debug_names' --keep-section '!.debug_loc*' /out/example-node \
    && strip /out/apus \
    && install "$(command -v llvm-symbolizer)" /out/

FROM build AS build-tools
RUN --mount=type=cache,target=/apus/.build-dist,sharing=locked \
    Scripts/build-release apus-load apus-probe mock-services \
    && cd .build-dist/release && install -D -t /tools apus-load apus-probe mock-services
RUN cd /tools && strip apus-load apus-probe mock-services
COPY deploy/chaos/faults.c deploy/chaos/faults.c
RUN cc -std=c11 -O2 -Wall -Wextra -Werror -shared -fPIC -o /libchaos.so deploy/chaos/faults.c

FROM debian:bookworm-slim AS base
COPY Scripts/install-missing /usr/local/sbin/install-missing
RUN install-missing ca-certificates libsqlite3-0 libssl3 libuv1 tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 7420 apus \
    && useradd --system --uid 7420 --gid apus --home-dir /var/lib/apus --shell /usr/sbin/nologin apus \
    && install -d -o apus -g apus -m 0750 /var/lib/apus
COPY deploy/cluster-init /usr/local/bin/cluster-init
USER apus
ENV APUS_DATA=/var/lib/apus APUS_LISTEN=0.0.0.0:7420
VOLUME /var/lib/apus
EXPOSE 7420 7430
# A node is healthy when it serves requests, as a single node or as a member of a cluster.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
    CMD ["apus", "status", "--node", "http://127.0.0.1:7420"]
STOPSIGNAL SIGTERM
CMD ["example-node", "serve"]

FROM base AS debug
COPY --from=build-debug /out/ /usr/local/bin/

FROM base AS runtime
COPY --from=build /out/ /usr/local/bin/
# The repository does not pin its dependencies, so the image records the versions that it contains.
COPY --from=build /versions/ /usr/local/share/apus/

FROM runtime AS tools
COPY --from=build-tools /tools/ /usr/local/bin/

# deploy/chaos preloads libchaos.so, which delays disk writes, kills the node during a sync and shifts its clock.
FROM tools AS chaos
USER root
RUN install-missing curl && rm -rf /var/lib/apt/lists/*
USER apus
COPY --from=build-tools /libchaos.so /usr/local/lib/libchaos.so

# Docker builds the last stage unless you name a target.
FROM runtime
