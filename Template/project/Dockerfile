FROM swift:6.3-bookworm AS build
ARG PACKAGES="libsqlite3-dev libuv1-dev libssl-dev zlib1g-dev"
RUN dpkg -s $PACKAGES > /dev/null 2>&1 || { apt-get update && apt-get install -y $PACKAGES; }
# compose.yaml supplies your Apus checkout in additional_contexts.
COPY --from=apus . /apus
ENV APUS_SOURCE=/apus
WORKDIR /app
COPY . .
# The cache keeps Apus and the other dependencies compiled between builds.
RUN --mount=type=cache,target=/app/.build,sharing=locked \
    for product in App apus; do \
        SWIFT_DETERMINISTIC_HASHING=1 swift build -c release --static-swift-stdlib -Xcc -g0 --product $product \
            || exit 1; \
    done \
    && install -D .build/release/App /out/app && install -s .build/release/apus /out/ \
    && install $(ls /apus/deploy/cluster-init .build/checkouts/*/deploy/cluster-init 2> /dev/null) /out/
# The node keeps the debug information from which llvm-symbolizer reads the file and line of a trap.
RUN objcopy --compress-debug-sections -R .debug_names -R '.debug_loc*' /out/app \
    && install "$(command -v llvm-symbolizer)" /out/

FROM debian:bookworm-slim
ARG PACKAGES="ca-certificates libsqlite3-0 libssl3 libuv1 tzdata"
RUN dpkg -s $PACKAGES > /dev/null 2>&1 \
    || { apt-get update && apt-get install -y --no-install-recommends $PACKAGES && rm -rf /var/lib/apt/lists/*; }
RUN useradd --system --uid 7420 apus && install -d -o apus /var/lib/apus
# The Helm chart needs `apus` and `cluster-init` beside your program.
COPY --from=build /out/ /usr/local/bin/
USER apus
ENV APUS_DATA=/var/lib/apus APUS_LISTEN=0.0.0.0:7420
EXPOSE 7420
CMD ["app", "serve"]
