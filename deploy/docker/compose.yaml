# Three peers with TLS on one host. docs/DEPLOY.md has the steps.
name: keystead

x-container: &container
  image: keystead:0.2.0
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-peer: &peer
  <<: *container
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    certificates: {condition: service_completed_successfully}
  healthcheck:
    test: [CMD, curl, --fail, --silent, --cacert, /etc/keystead/tls/ca.crt, "https://localhost:7481/readyz"]
    interval: 5s
    start_period: 2m
  # Commands run by `docker compose exec` read the certificate from here too, which makes them administrators.
  environment:
    KEYSTEAD_LISTEN: 0.0.0.0:7401
    KEYSTEAD_HTTP: 0.0.0.0:7481
    KEYSTEAD_SEEDS: n1:7401,n2:7401,n3:7401
    KEYSTEAD_TLS_CA: /etc/keystead/tls/ca.crt
    KEYSTEAD_TLS_CERT: /etc/keystead/tls/peer.crt
    KEYSTEAD_TLS_KEY: /etc/keystead/tls/peer.key

services:
  # Runs before the peers, and creates what is missing. The CA's key stays in a volume that no peer mounts.
  certificates:
    <<: *container
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
    network_mode: none
    volumes: ["ca:/etc/keystead/ca", "tls:/etc/keystead/tls"]
    entrypoint:
      - sh
      - -ec
      - |
        cd /etc/keystead
        test -e ca/ca.crt || keystead cert ca --dir ca
        test -e ca/peer.crt || keystead cert peer peer --dir ca --host n1 --host n2 --host n3
        cp ca/ca.crt ca/peer.crt ca/peer.key tls/

  n1:
    <<: *peer
    command: [start, --name, n1, --advertise, "n1:7401"]
    ports: ["127.0.0.1:7481:7481"]
    volumes: ["n1:/var/lib/keystead", "tls:/etc/keystead/tls:ro"]
  n2:
    <<: *peer
    command: [start, --name, n2, --advertise, "n2:7401"]
    ports: ["127.0.0.1:7482:7481"]
    volumes: ["n2:/var/lib/keystead", "tls:/etc/keystead/tls:ro"]
  n3:
    <<: *peer
    command: [start, --name, n3, --advertise, "n3:7401"]
    ports: ["127.0.0.1:7483:7481"]
    volumes: ["n3:/var/lib/keystead", "tls:/etc/keystead/tls:ro"]

volumes: {ca: {}, tls: {}, n1: {}, n2: {}, n3: {}}
