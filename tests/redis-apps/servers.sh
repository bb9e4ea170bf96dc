# Sourced by run.sh: the servers of the program `name`, with their data in `work` and their output in `logs`.
# shellcheck shell=bash disable=SC2154

declare -A servers=()

port() { echo $((base + 10 + $1)); }

# ask SERVER COMMAND...
ask() { timeout 20 redis-cli -e -p "$(port "$1")" "${@:2}"; }

servers_alive() {
  local server
  for server in "${!servers[@]}"; do
    if ! kill -0 "${servers[$server]}" 2>/dev/null; then
      echo "error: server $server has ended; its log is in $logs" >&2
      return 1
    fi
  done
}

# await COMMAND...: waits up to a minute until the command succeeds.
await() {
  local deadline=$((SECONDS + 60))
  until "$@" >/dev/null 2>&1; do
    servers_alive || return 1
    if ((SECONDS > deadline)); then echo "error: timed out: $*" >&2 && return 1; fi
    sleep 0.2
  done
}

# ports_free PORT...: keeps a program from running against a server that this script did not start.
ports_free() {
  local port
  for port; do
    if (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
      echo "error: port $port is in use; set KEYSTEAD_BASE_PORT" >&2
      return 1
    fi
  done
}

start_peer() {
  "$keystead" start --name "n$1" --listen "127.0.0.1:$((base + $1))" --redis "127.0.0.1:$(port "$1")" \
    --data "$work/n$1" --seeds "127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2)),127.0.0.1:$((base + 3))" \
    </dev/null >"$logs/$name.n$1.log" 2>&1 &
  servers[$1]=$!
}

start_grid() {
  local n
  ports_free $((base + 1)) $((base + 2)) $((base + 3)) $((base + 4)) $(seq "$(port 1)" "$(port 4)") || return 1
  for n in 1 2 3; do start_peer "$n"; done
  for n in 1 2 3; do await ask "$n" dbsize || return 1; done
  for n in 1 2 3; do await leads "$n" || return 1; done
}

start_redis() {
  ports_free "$(port 1)" || return 1
  redis-server --bind 127.0.0.1 --port "$(port 1)" --dir "$work" --save '' --appendonly yes --appendfsync always \
    </dev/null >"$logs/$name.redis.log" 2>&1 &
  servers[1]=$!
  await ask 1 ping || return 1
  if [[ -z $monitor ]]; then return; fi
  redis-cli -p "$(port 1)" monitor </dev/null >"$logs/$name.monitor" 2>&1 &
  servers[monitor]=$!
  await test -s "$logs/$name.monitor"
}

# leads PEER: whether the application's peer knows it as the leader of any slots.
leads() { ask "$entry" cluster nodes | grep ":$(port "$1")@.* connected [0-9]"; }

# leader_of KEY: prints the number of the peer that leads the key's slot, or nothing.
leader_of() {
  ask "$entry" cluster nodes | awk -v slot="$(ask "$entry" cluster keyslot "$1")" -v first="$(port 0)" '{
    split($2, address, /[:@]/)
    for (i = 9; i <= NF; i++) {
      last = split($i, range, "-")
      if (range[1] <= slot && slot <= range[last]) print address[2] - first
    }
  }'
}

kill_server() {
  { kill -KILL "${servers[$1]}" && wait "${servers[$1]}"; } 2>/dev/null || true
  unset "servers[$1]"
}

stop_servers() {
  local server
  for server in "${!servers[@]}"; do kill_server "$server"; done 2>/dev/null
}
