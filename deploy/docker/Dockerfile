# From the root of the repository: docker build -f deploy/docker/Dockerfile -t keystead:0.2.0 .
FROM rust:1.100-bookworm AS build
# For example "kinesis,fjall".
ARG FEATURES=""
WORKDIR /src
COPY . .
# `release` would leave the joins and sorts of batch queries unoptimised.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --bin keystead --features "$FEATURES" && cp target/dist/keystead /keystead

FROM debian:bookworm-slim
# The chart's stop hook and the compose file's health check use curl. A new volume inherits its directory's owner.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 keystead && useradd --uid 10001 --gid 10001 --home-dir /var/lib/keystead keystead \
    && install -d -o keystead -g keystead /var/lib/keystead /etc/keystead/tls /etc/keystead/ca
COPY --from=build /keystead /usr/local/bin/keystead
# By number, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
ENV KEYSTEAD_DATA=/var/lib/keystead/data
# gRPC and peers; the console, REST, probes and metrics.
EXPOSE 7401 7481
ENTRYPOINT ["keystead"]
CMD ["--help"]
