# A minimal image with one static binary, run by an unprivileged user.
#
#   docker build --build-arg COMMIT="$(git rev-parse HEAD)" -t kahuna .
#   docker run -e KAHUNA_REQUIREPASS="$KAHUNA_PASSWORD" -p 127.0.0.1:6379:6379 -v kahuna:/data kahuna
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG COMMIT=""
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w -X kahuna/internal/app/version.commit=${COMMIT}" -o /out/kahuna . \
 && CGO_ENABLED=0 bash deploy/notices > /out/THIRD-PARTY-NOTICES \
 && cat /etc/ssl/certs/ca-certificates.crt > /out/ca-certificates.crt \
 && cat /usr/share/doc/ca-certificates/copyright > /out/ca-certificates.copyright \
 && mkdir /out/data \
 && mkdir /out/tmp \
 && echo 'kahuna:x:65532:65532::/data:/nonexistent' > /out/passwd \
 && echo 'kahuna:x:65532:' > /out/group

FROM scratch
COPY --from=build /out/passwd /out/group /etc/
# Backups verify an S3 server with these certificates.
COPY --from=build /out/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/THIRD-PARTY-NOTICES /out/ca-certificates.copyright /usr/share/doc/kahuna/
COPY LICENSE /usr/share/doc/kahuna/
# Messages cite pages of the manual.
COPY docs /usr/share/doc/kahuna/docs
COPY --from=build /out/kahuna /kahuna
COPY --from=build --chown=65532:65532 /out/data /data
# kv import and kv watch keep their input in a temporary file.
COPY --from=build --chown=65532:65532 /out/tmp /tmp
USER 65532:65532
WORKDIR /data
# Clients connect from outside the container, so the node refuses them until it has KAHUNA_REQUIREPASS,
# or KAHUNA_PROTECTED_MODE=false. Set KAHUNA_PEER_LISTEN for a cluster.
ENV KAHUNA_DATA_DIR=/data \
    KAHUNA_LISTEN=0.0.0.0:6379 \
    KAHUNA_CLUSTER_LISTEN=0.0.0.0:6380 \
    KAHUNA_ADMIN_LISTEN=0.0.0.0:6382 \
    KAHUNA_LOG_FORMAT=json
VOLUME /data
EXPOSE 6379 6380 6381 6382
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s --retries=3 CMD ["/kahuna", "ping", "--ready"]
ENTRYPOINT ["/kahuna"]
CMD ["server"]
