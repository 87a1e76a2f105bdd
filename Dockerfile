# syntax=docker/dockerfile:1

# A static binary and CA certificates, with no shell or package manager. The broker runs as a
# non-root user and writes only to /data, so the root file system can be read-only:
#
#   docker build -t skein .
#   docker run --read-only -v skein-data:/data -p 127.0.0.1:9250-9254:9250-9254 -e SKEIN_AUTH=off skein

# deploy/release.sh replaces this stage with a directory that must have the same files.
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.release=${VERSION}" -o /out/broker ./cmd/broker
# `broker dev` needs /tmp. `broker monitor` needs CA roots for HTTPS, SMTP and Kafka over TLS.
RUN install -d -m 1777 /out/tmp && install -D -m 644 -t /out/etc/ssl/certs /etc/ssl/certs/ca-certificates.crt
RUN bash deploy/notices.sh > /out/THIRD-PARTY-NOTICES
RUN mkdir /data

FROM scratch
COPY --from=build /out/ /
COPY --from=build --chown=65532:65532 /data /data
COPY LICENSE /LICENSE
USER 65532:65532
ENV SKEIN_DATA_DIR=/data
# `broker serve` refuses to start until this is required or off. If it were unset, the broker would
# listen on the container's loopback address, where nobody can reach it.
ENV SKEIN_AUTH=
VOLUME /data
# Port 9092 serves Kafka clients if SKEIN_KAFKA_PORT is set to it.
EXPOSE 9092 9250 9251 9252 9253 9254 9255 9256
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=10s --retries=3 CMD ["/broker", "health"]
ENTRYPOINT ["/broker"]
CMD ["serve"]
