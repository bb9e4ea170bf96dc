# Shared by the scripts that write archives. Each is called as `SCRIPT PROGRAM ARCHIVE`, and builds the archive in its
# working directory. PORT names the first of the thirteen ports that it uses.
#
# An archive with probes holds:
#   probes                          commands that print the contents, one per line, with tabs between arguments
#   before/N, after/N               what probe N printed, before and after the later input
#   later.*                         files that the jobs have not seen; they watch in/
#   writes, answers/N               commands that are later input too, and in some archives what they printed
#   refusals                        commands that must fail, each behind a part of its error
#   NAME.commands, NAME.replies     Redis commands and their replies
#   tables.sql, jobs/JOB.sql        the statements of the SQL jobs
#   changed/JOB.sql                 a changed statement that takes the job's state
#   savepoints/JOB/, backup/        what the program saved
#   from-savepoints/JOB             the map that the job filled from the later input on a new grid
#   from-changed/JOB                the same, with the changed statement
set -euo pipefail
program=$(realpath "$1") archive=$(realpath -m "$2")
work=$(mktemp -d)
port=${PORT:-22000}
export KEYSTEAD_ENDPOINT=127.0.0.1:$port KEYSTEAD_MEMORY_LIMIT=none RUST_LOG=warn
trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT
mkdir "$work/archive"
cd "$work/archive"
ulimit -c 0

# start DIRECTORY [OPTION]...
start() {
  "$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --redis "127.0.0.1:$((port + 9))" --data "$@" >/dev/null &
  peer=$!
  run members --wait 60
}
crash() {
  kill -9 "$peer"
  wait "$peer" 2>/dev/null || true
}
stop() {
  kill "$peer"
  wait "$peer"
}
print() { "$program" "$@" --timeout 60; }
run() { print "$@" >/dev/null; }
sql() { run sql -e "$1"; }

# Sends the lines of standard input as Redis commands, and prints the replies.
redis() {
  local socket login=PING
  if [[ -n ${KEYSTEAD_TOKEN_FILE-} && -e root.token ]]; then login="AUTH root $(<root.token)"; fi
  exec {socket}<>"/dev/tcp/127.0.0.1/$((port + 9))"
  { echo "$login" && cat && echo QUIT; } >&"$socket"
  tail -n +2 <&"$socket" | tee "$work/replies"
  exec {socket}>&-
  ! grep -E '^-[A-Z]' "$work/replies" >&2
}

# line FILE ARGUMENT...: appends a command.
line() (
  IFS=$'\t'
  echo "${*:2}" >>"$1"
)
# query FILE STATEMENT: appends a command that prints a statement's result.
query() { line "$1" sql --format csv -e "$2"; }

# print_each FILE FOLDER: runs the file's commands, and stores what each prints under its number.
print_each() {
  local number=0 arguments
  mkdir -p "$2"
  while IFS=$'\t' read -ra arguments; do
    print "${arguments[@]}" >"$2/$number" </dev/null
    number=$((number + 1))
  done <"$1"
}

is_same() { cmp -s <(sort "$1") <(sort "$2"); }

# record FILE FOLDER: as print_each, once the results no longer change. The jobs never end, so nothing else tells.
record() {
  while true; do
    print_each "$1" "$work/earlier"
    sleep "${SETTLE:-10}"
    print_each "$1" "$2"
    local number is_settled=true
    for ((number = 0; number < $(wc -l <"$1"); number++)); do
      is_same "$work/earlier/$number" "$2/$number" || is_settled=false
    done
    if $is_settled; then return; fi
  done
}

# until_it_prints FILE ARGUMENT...
until_it_prints() {
  local give_up=$((SECONDS + 90))
  until print "${@:2}" >"$work/now" </dev/null && is_same "$1" "$work/now"; do
    ((SECONDS < give_up)) || { echo "${*:2} differs from $1:" && diff "$1" "$work/now"; } >&2 || return 1
    sleep 0.5
  done
}

# expect FILE FOLDER: the program prints again what was recorded, as the tests require of later programs.
expect() {
  local number=0 arguments
  while IFS=$'\t' read -ra arguments; do
    until_it_prints "$2/$number" "${arguments[@]}"
    number=$((number + 1))
  done <"$1"
}

# write_back DIRECTORY...: moves the state of these running peers from their logs to their stored rows. A shutdown does
# not do that, but an idle peer does once its log has a second segment.
write_back() {
  local directory first=log/0000000000000001.log
  head -c 400000 /dev/zero | tr '\0' x >"$work/padding"
  for directory; do
    until [[ -e $directory/log/0000000000000002.log ]]; do run put padding key --value-file "$work/padding"; done
  done
  run put padding key --value-file "$work/padding"
  run drop padding
  for directory; do
    while [[ -e $directory/$first ]]; do sleep 1; done
  done
}

# Continues in a copy of the archive, which has another path, as it has in a test.
enter_copy() {
  cd "$(mktemp -d -p "$work")"
  cp -a "$work/archive/." .
}
add_later_input() { mv later.* in/; }

# job NAME KEY COLUMNS QUERY [SETTINGS]: a job that writes the map of its name.
sql_jobs=()
job() {
  sql_jobs+=("$1")
  mkdir -p jobs
  echo "CREATE TABLE $1 ($3${2:+, PRIMARY KEY ($2) NOT ENFORCED}) WITH ('connector' = 'keystead');" >>tables.sql
  echo "SET 'pipeline.name' = '$1'; ${5-} INSERT INTO $1 $4;" >"jobs/$1.sql"
}

# save JOB...
save() {
  local name
  mkdir -p savepoints
  for name; do
    mv "$(print savepoint create "$name" "$PWD/savepoints" | sed 's|^file://||')" "savepoints/$name"
  done
}
# from_savepoint JOB FILE: runs the file's statement with the job's savepoint.
from_savepoint() { sql "SET 'execution.state-recovery.path' = '$PWD/savepoints/$1'; $(<"$2")"; }

# record_maps FOLDER MAP...
record_maps() {
  local number=0 name
  printf 'scan\t%s\n' "${@:2}" >"$work/scans"
  record "$work/scans" "$work/maps"
  mkdir -p "$1"
  for name in "${@:2}"; do
    mv "$work/maps/$((number++))" "$1/$name"
    [[ -s $1/$name ]] || { echo "the map $name is empty" >&2 && return 1; }
  done
}

create_users() {
  run user create root --grant admin --password-stdin <<<'the password of root'
  KEYSTEAD_PASSWORD='the password of root' print token create root --user root >root.token
  export KEYSTEAD_TOKEN_FILE=$PWD/root.token
  run user create shop --grant read:map:notes --no-password
  print token create shop --name web --expires 36500d >shop.token
  print token create shop --name old >revoked.token
  run token revoke "$(cut -d_ -f2 revoked.token)"
}

# Each command of the file `refusals` fails with its error.
expect_refusals() {
  local arguments
  while IFS=$'\t' read -ra arguments; do
    if print "${arguments[@]:1}" >"$work/refusal" 2>&1 </dev/null || ! grep -q "${arguments[0]}" "$work/refusal"; then
      { echo "not refused: ${arguments[*]}" && cat "$work/refusal"; } >&2
      return 1
    fi
  done <refusals
}

pack() { tar -C "$work/archive" --owner=0 --group=0 --sort=name -cf - . | gzip -9n >"$archive"; }
