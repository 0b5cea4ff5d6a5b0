FROM swift:6.3-bookworm AS build
RUN apt-get update && apt-get install -y libsqlite3-dev libuv1-dev libssl-dev zlib1g-dev
# compose.yaml supplies your Apus checkout in additional_contexts.
COPY --from=apus . /apus
ENV APUS_SOURCE=/apus
WORKDIR /app
COPY . .
# The cache keeps Apus and the other dependencies compiled between builds.
RUN --mount=type=cache,target=/app/.build,sharing=locked \
    SWIFT_DETERMINISTIC_HASHING=1 swift build -c release --static-swift-stdlib --product App \
    && cp .build/release/App /App

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libsqlite3-0 libssl3 libuv1 tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 7420 apus && install -d -o apus /var/lib/apus
COPY --from=build /App /usr/local/bin/app
# The node uses this tool to report the file and line of a trap.
COPY --from=build /usr/bin/llvm-symbolizer /usr/local/bin/
USER apus
ENV APUS_DATA=/var/lib/apus APUS_LISTEN=0.0.0.0:7420
EXPOSE 7420
CMD ["app", "serve"]
