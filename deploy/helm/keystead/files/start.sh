#!/bin/sh
# Starts a peer. The arguments go to `keystead start`.
set -eu

# Gossip announces the address that the pod's name has at the start, and DNS may still give that of the previous pod.
host=${KEYSTEAD_ADVERTISE%:*}
until getent ahostsv4 "$host" | cut -d ' ' -f 1 | grep -qxF "$POD_IP"; do
  echo "waiting for $host to resolve to $POD_IP" >&2
  sleep 2
done

# A removed peer's data directory is refused, so a pod that returns after a scale-down needs an empty one. The directory
# is deleted only if the grid confirms that the removal has completed.
if [ -e "$KEYSTEAD_DATA.leaving" ] && members=$(keystead members --endpoint "$KEYSTEAD_SEEDS" --timeout 30); then
  if ! echo "$members" | cut -d ' ' -f 1 | grep -qxF "$KEYSTEAD_NAME"; then
    rm -rf "$KEYSTEAD_DATA" "$KEYSTEAD_DATA.leaving"
  fi
fi

exec keystead start "$@"
