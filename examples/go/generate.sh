#!/usr/bin/env bash
# Generates the package keystead/v1 from the .proto files. Needs protoc, or Python with grpcio-tools.
set -euo pipefail
cd "$(dirname "$0")"
protos=${1:-../../grid-proto/proto}
protoc=(protoc)
if ! command -v protoc >/dev/null; then protoc=("${KEYSTEAD_PYTHON:-python3}" -m grpc_tools.protoc); fi
"${protoc[@]}" -I "$protos" \
  --plugin=protoc-gen-go="$(go tool -n protoc-gen-go)" --go_out=. --go_opt=module=keystead \
  --plugin=protoc-gen-go-grpc="$(go tool -n protoc-gen-go-grpc)" --go-grpc_out=. --go-grpc_opt=module=keystead \
  "$protos"/keystead/v1/*.proto
