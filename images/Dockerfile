# The images of Felix, one target each. From the root of a checkout, on any machine with Docker:
#   docker build --file images/Dockerfile --target broker --tag felix-broker .
# images/build makes the programs and the base outside. It passes them as build contexts, which replace the stages of their names.

# An image of Debian with Rust and a C compiler.
ARG RUST=rust:1.95-slim-bookworm
ARG PROMETHEUS=prom/prometheus:v3.5.0

FROM ${RUST} AS compiler
WORKDIR /source
COPY . .
ARG PROFILE=release
ARG REVISION=unknown
RUN --mount=type=cache,id=felix,target=/cache,sharing=locked FELIX_COMMIT="${REVISION}" images/compile "${PROFILE}" /cache /programs

FROM scratch AS programs
COPY --from=compiler /programs /bin

FROM ${PROMETHEUS} AS prometheus-programs

# The base has the compiler's release of Debian, so that its libc fits the programs.
FROM ${RUST} AS packages
RUN apt-get update -qq && apt-get install -qq --no-install-recommends mmdebstrap >/dev/null
COPY images/make-base /
RUN /make-base /root.tar && mkdir /base && tar -xf /root.tar -C /base --exclude=./dev

FROM scratch AS base
COPY --from=packages /base /

FROM base AS common
ARG VERSION
ARG REVISION=unknown
LABEL org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
USER 65532:65532

FROM common AS prometheus
LABEL org.opencontainers.image.title="Prometheus for Felix's demo and tests" \
      org.opencontainers.image.description="Prometheus on the base of Felix's images"
COPY --from=prometheus-programs /bin/prometheus /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/prometheus"]

FROM common AS operator
LABEL org.opencontainers.image.title="Felix operator" \
      org.opencontainers.image.description="Runs Felix brokers on Kubernetes"
COPY --from=programs /bin/felix-operator /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/felix-operator"]

FROM common AS bench
LABEL org.opencontainers.image.title="Felix benchmark" \
      org.opencontainers.image.description="Measures a Felix broker from where it runs"
COPY --from=programs /bin/felix-bench /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/felix-bench"]

FROM common AS broker
LABEL org.opencontainers.image.title="Felix broker" \
      org.opencontainers.image.description="Publish and subscribe over QUIC"
COPY --from=programs /bin/felix-broker /bin/felix /usr/local/bin/
ENTRYPOINT ["/usr/local/bin/felix-broker"]
