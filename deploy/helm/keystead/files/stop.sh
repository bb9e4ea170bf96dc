#!/bin/sh
# Runs before a pod is stopped. If the StatefulSet no longer includes the pod, it moves the peer's replicas away and
# removes it from the grid. In every other case, and when in doubt, the peer just stops and keeps its data.
set -eu

account=/var/run/secrets/kubernetes.io/serviceaccount
url=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/apis/apps/v1/namespaces/$(cat $account/namespace)
# The token goes through a pipe, so that it is not in the process list.
scale=$(printf 'Authorization: Bearer %s' "$(cat $account/token)" |
  curl --fail --silent --show-error --max-time 5 --retry 3 --retry-connrefused --cacert $account/ca.crt --header @- \
    "$url/statefulsets/${KEYSTEAD_NAME%-*}/scale") || exit 0
# A count of 0 is omitted. It means that the whole grid stops, so nothing could take the replicas.
replicas=$(echo "$scale" | tr -d ' \n' | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
if [ "${replicas:-0}" -eq 0 ] || [ "${KEYSTEAD_NAME##*-}" -lt "$replicas" ]; then exit 0; fi

export KEYSTEAD_ENDPOINT="$KEYSTEAD_SEEDS"
# A drain fails if fewer peers remain than a partition has replicas. The removal then keeps the rest in a majority.
keystead drain "$KEYSTEAD_NAME" --within "$DRAIN_SECONDS" --timeout 60 || true
touch "$KEYSTEAD_DATA.leaving"
keystead remove "$KEYSTEAD_NAME" --within "$DRAIN_SECONDS" --timeout 60
