# The machines of the whole-product test, as shell functions. The test types its steps into a shell that has read this
# file and units.sh, and so does the script that a failure prints.
#
# n1 is a manager, and the machine on which commands are typed. n2 and n3 are workers or managers. n4 belongs to team a.
# ci has no daemon, only jobs of a runner. A machine's disk is $LAB/NAME, and its memory is $MEMORY/NAME.
#
# A lab may have a Docker Engine of its own, which all its machines use, and which is a Docker Swarm of one node.
#
# $WARDROOM is the program under test. $IMAGE is a local image with busybox, for containers. $POSTGRES is the
# directory with the programs of PostgreSQL. If $DATABASE_CACHE is set, an empty database is kept there for later labs.

NODES='n1 n2 n3 n4'
IDENTITY=AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33
RECIPIENT=age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa

# What every task runs. It reads its files when it starts and on SIGHUP, and prints them. What it has read is in the
# environment of its child, where the test can see it, and logs in for it. It exits if a value or $FAIL is bad. It
# needs $LINGER seconds to stop.
PROGRAM='trap "again=1" HUP; trap "kill -9 \$child; ${LINGER:+sleep $LINGER;} exit 0" TERM;'
PROGRAM="$PROGRAM"' cd "${WARDROOM_SECRETS_DIR:-/run/secrets}";'
PROGRAM="$PROGRAM"' while :; do again=; has=$(grep -s "" /dev/null *); echo "$has";'
PROGRAM="$PROGRAM"' case $has$FAIL in *Bad*) exit 1;; esac;'
PROGRAM="$PROGRAM"' HAS=$has sleep 9999 & child=$!;'
PROGRAM="$PROGRAM"' [ "$again" ] || wait $child; kill -9 $child; done'
export PROGRAM IMAGE

is_root() { [ "$(id -u)" = 0 ]; }

# Repeats a command until it succeeds, for at most a minute.
retry() {
  local end=$(($(date +%s) + 60))
  until "$@" >"$LAB/retry" 2>&1; do
    [ "$(date +%s)" -lt $end ] || { echo "the lab gave up on: $*"; cat "$LAB/retry"; return 99; }
    sleep 0.05
  done
}

has_ended() { ! grep -qs . "/proc/$1/cmdline"; }

# --- Commands

on() { local node=$1; shift; XDG_RUNTIME_DIR=$MEMORY/$node "$WARDROOM" --host "unix://$LAB/$node/socket" "$@"; }
w() { on n1 "$@"; }
by() { local user=$1; shift; $NETWORK "$WARDROOM" --host "wardroom://$(address n1)" --bundle "$LAB/$user.pem" "$@"; }

# --- The lab

# With root, each node has a network namespace, and a cable to a bridge in that of n1.
address() { if [ "$NETWORK" ]; then echo "10.77.0.${1#n}:2377"; else echo "$LOOPBACK.${1#n}:23770"; fi; }
network_of() { [ -z "$NETWORK" ] || echo "nsenter --net=/proc/$(cat "$LAB/$1.network")/ns/net"; }
has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/$$/ns/net)" ]; }

new_network() {
  local node
  for node in $NODES; do
    unshare --net sleep infinity >/dev/null 2>&1 &
    echo $! >"$LAB/$node.network"
    retry has_own_network $!
  done
  NETWORK="nsenter --net=/proc/$(cat "$LAB/n1.network")/ns/net"
  $NETWORK ip link add eth0 address 02:00:00:00:00:01 type bridge forward_delay 0
  for node in $NODES; do
    [ $node = n1 ] || $NETWORK ip link add $node up master eth0 type veth peer eth0 netns "$(cat "$LAB/$node.network")"
    printf 'address add 10.77.0.%s/24 dev eth0\nlink set eth0 up\nlink set lo up\n' ${node#n} |
      $(network_of $node) ip -batch -
  done
}

# new_lab MANAGERS [swarm]
new_lab() {
  MANAGERS=$1
  LAB=$(mktemp -d) MEMORY=$(mktemp -d /dev/shm/lab.XXXXXX) NETWORK= DATABASE= CGROUPS=
  LOOPBACK=127.$(($$ / 256 % 255 + 1)).$(($$ % 256))
  export LAB HOME="$LAB"
  trap end_lab EXIT
  trap 'exit 130' INT TERM PIPE
  cd "$LAB" && mkdir $NODES ci source loaded && (cd "$MEMORY" && mkdir $NODES ci n1/rendered) || return 99
  chmod 711 "$MEMORY"
  echo $IDENTITY >identity
  new_provider
  prepare_units || return 99
  # The command of `render`: its program loads the file, unless the value is bad.
  RELOAD="! grep -q Bad $MEMORY/n1/rendered/job1 && cp $MEMORY/n1/rendered/job1 $LAB/loaded/job1"
  if is_root; then new_network; fi
  if [ "${2:-}" ]; then new_swarm || return 99; fi
  local node
  for node in $NODES; do start $node || return 99; done
  w swarm init --advertise-addr "$(address n1)" --listen-addr "$(address n1)" --dispatcher-heartbeat 1s >/dev/null &&
    enter n2 && enter n3 && enter n4 &&
    retry w team create a 'a_*' 'a.*' && w team create b 'b_*' 'b.*' &&
    w node update --availability drain n4 && w node update --label-add wardroom.team=a n4 &&
    w node update --availability active n4 &&
    w operator add ann --role operator --team a --out ann.pem &&
    w operator add bob --role operator --team b --out bob.pem &&
    w source add store exec --program store || return 99
}

# Ends all processes and containers that the lab has started. Each has $LAB in its environment or in its arguments.
end_lab() {
  local pids
  pids=$(cat "$LAB"/n?/pid "$LAB"/*.network "$LAB"/*.job 2>/dev/null)
  kill -9 $pids 2>/dev/null
  if [ -e "$LAB/swarm" ]; then end_swarm >/dev/null 2>&1; fi
  if [ "$DATABASE" ]; then stop_database; rm -rf "$DATABASE"; fi >/dev/null 2>&1
  end_programs "LAB=$LAB"
  remove_cgroups
  if [ -e "$LAB/has-containers" ]; then
    docker ps --all --quiet --filter "label=lab=$LAB" | xargs -r docker rm --force
  fi >/dev/null 2>&1
  cd / && rm -rf "$LAB" "$MEMORY"
}

# Kills the processes that have a variable which matches the pattern.
end_programs() {
  local pid
  for pid in $(env -u LAB grep -lszx "$1" /proc/[0-9]*/environ | cut -d/ -f3); do kill -9 $pid 2>/dev/null; done
}

# A daemon of root would keep its files in /run/wardroom, which all machines of all labs share.
OWN_RUN='mkdir -p /run/wardroom && mount -t tmpfs lab /run/wardroom && : >/run/wardroom/secrets && exec "$@"'

# Replaces this shell by a program of a machine: exec_on MACHINE NODE_OF_ITS_NETWORK PROGRAM...
exec_on() {
  local network=$2
  export XDG_RUNTIME_DIR="$MEMORY/$1"
  shift 2
  [ "$NETWORK" ] || exec "$@"
  exec $(network_of $network) unshare --mount --propagation slave sh -c "$OWN_RUN" sh "$@"
}

start() {
  local state=$LAB/$1/state
  mkdir -p -m 700 "$state" "$state/hooks"
  cp -p "$LAB/provider/store" "$LAB/provider/retire" "$state/hooks"
  # With NOTIFY_SOCKET, the daemon takes SIGHUP for a restart by systemd.
  NOTIFY_SOCKET=$LAB/no-systemd exec_on $1 $1 "$WARDROOM" daemon --hostname $1 --state-dir "$state" \
    --socket "$LAB/$1/socket" >>"$LAB/$1/log" 2>&1 &
  echo $! >"$LAB/$1/pid"
  retry is_unlocked $1
}

# A manager that was down may still need an earlier key.
is_unlocked() {
  local key
  for key in "$LAB"/unlock.*; do
    if [ -e "$key" ] && on $1 swarm unlock --key-file "$key"; then return; fi
  done
  on $1 swarm info >"$LAB/info" && ! grep -qi '^Swarm: *locked' "$LAB/info"
}

# Joins a machine to the cluster.
enter() {
  local role=worker
  [ $MANAGERS = 1 ] || [ $1 = n4 ] || role=manager
  retry w swarm join-token -q $role && mv "$LAB/retry" "$LAB/join-token" &&
    on $1 swarm join --token-file "$LAB/join-token" --advertise-addr "$(address $1)" --listen-addr "$(address $1)" \
      "$(address n1)"
}

# --- Faults. The file `fault` of a machine says what is wrong with it. There are at most two at a time.

faults() { cat "$LAB"/n?/fault 2>/dev/null | wc -l; }
begin_fault() { [ ! -e "$LAB/$1/fault" ] && [ $(faults) -lt 2 ] && echo $2 >"$LAB/$1/fault"; }

signal_daemon() {
  local pid
  pid=$(cat "$LAB/$1/pid" 2>/dev/null) || return 0
  kill -$2 $pid
  wait $pid 2>/dev/null
  rm "$LAB/$1/pid"
}

stop() { if begin_fault $1 stopped; then signal_daemon $1 TERM; fi; }

# As under systemd, the processes of a daemon end with it. Its files and containers stay.
crash() {
  begin_fault $1 crashed || return 0
  signal_daemon $1 KILL
  end_programs "MACHINE=$MEMORY/$1"
}

has_session() { on $1 swarm info | grep -q '^Swarm: *active'; }

# restart_daemon NODE SIGNAL [read_again]: what systemd does for a restart (HUP), or after a crash (KILL).
restart_daemon() {
  [ $(faults) = 0 ] || return 0
  signal_daemon $1 $2
  end_programs "MACHINE=$MEMORY/$1"
  [ -z "${3:-}" ] || read_again $1 || return 99
  start $1 && retry has_session $1 && retry w swarm join-token -q worker
}

cut_off() { if begin_fault $1 cut; then $NETWORK ip link set $1 nomaster; fi; }

lock() {
  [ $(faults) = 0 ] || return 0
  w swarm update --autolock=true >/dev/null && w swarm unlock-key -q >"$(mktemp "$LAB/unlock.XXXXXX")" &&
    begin_fault $1 locked && retry on $1 swarm lock --yes || return 99
  : >"$LAB/autolock"
}

is_down() { w node ls --format '{{.Hostname}} {{.Status}}' | grep -qx "$1 Down"; }
is_worker() { w node ls --format '{{.Hostname}} {{.ManagerStatus}}' | grep -qx "$1 *"; }

# Removes a machine with a fault from the cluster. It keeps all that it has.
remove_by_force() {
  [ -e "$LAB/$1/fault" ] && [ ! -e n1/fault ] && [ ! -e n2/removed ] && [ ! -e n3/removed ] || return 0
  [ $MANAGERS = 1 ] || [ ! -e n2/fault ] || [ ! -e n3/fault ] || return 0
  [ $MANAGERS = 1 ] || { w node demote --yes $1; retry is_worker $1; }
  w node rm --force --yes $1 && : >"$LAB/$1/removed"
}

# Installs a machine anew.
wipe() {
  signal_daemon $1 KILL
  stop_units "$1.*"
  end_programs "MACHINE=$MEMORY/$1"
  if [ -e "$LAB/has-containers" ]; then
    docker ps --all --quiet --filter "label=lab=$LAB" | while read -r id; do
      if docker inspect $id | grep -q "$MEMORY/$1/"; then docker rm --force $id; fi
    done
  fi
  rm -rf "$LAB/$1/state" "${MEMORY:?}/$1"
  mkdir -p "$MEMORY/$1/rendered"
}

# A daemon that is starting says "pending", and only then that it is locked.
unlock_all() {
  local node
  for node in $NODES; do
    if [ -e "$LAB/$node/fault" ] && [ ! -e "$LAB/$node/removed" ]; then retry is_back $node || return 99; fi
  done
}
is_back() { is_unlocked $1 && has_session $1; }

heal() {
  local node
  for node in $NODES; do
    [ -e "$LAB/$node/fault" ] || continue
    if [ -e "$LAB/$node/removed" ]; then wipe $node; fi
    if grep -q cut "$LAB/$node/fault"; then $NETWORK ip link set $node master eth0; fi
    [ -e "$LAB/$node/pid" ] || start $node || return 99
    if grep -q locked "$LAB/$node/fault"; then retry is_unlocked $node || return 99; fi
  done
  if [ -e autolock ]; then unlock_all || return 99; fi
  retry w swarm join-token -q worker || return 99
  if [ -e autolock ]; then retry w swarm update --autolock=false && rm autolock || return 99; fi
  for node in $NODES; do
    if [ -e "$LAB/$node/removed" ]; then
      w secret write-off --node $node --reason 'installed anew' --yes
      enter $node || return 99
    fi
    rm -f "$LAB/$node/fault" "$LAB/$node/removed"
  done
  retry w swarm join-token -q worker
}

# --- The provider of keys. Every value is one of its keys, and works until it is in the file `revoked`.

new_provider() {
  local start="#!/bin/sh
[ ! -e '$LAB/provider/down' ] || { echo 'the provider is down' >&2; exit 1; }"
  mkdir provider
  # Issues the key that the test has chosen for the secret.
  printf '%s\ncat "%s/source/$WARDROOM_SECRET" >&3\n' "$start" "$LAB" >provider/store
  printf '%s\necho "$WARDROOM_SECRET $WARDROOM_SECRET_VERSION $(cat)" >>"%s/provider/revoked"\n' "$start" "$LAB" \
    >provider/retire
  chmod 700 provider/store provider/retire
}

stop_provider() { : >provider/down; }

repair_servers() {
  rm -f provider/down
  if [ "$DATABASE" ] && [ -e "$DATABASE/down" ]; then start_database; fi
}

# --- The database, at the address of n1. The test reaches it through the socket in $DATABASE.

sql() { "$POSTGRES/psql" -X -q -v ON_ERROR_STOP=1 -h "$DATABASE" -U admin -d postgres -c "$1"; }
database_host() { address n1 | cut -d: -f1; }

new_database() {
  local cached="${DATABASE_CACHE:-$LAB}/lab-database-$(id -u)-$("$POSTGRES/postgres" --version | cksum | tr -d ' ')"
  DATABASE=$(mktemp -d) AS_DATABASE=
  # PostgreSQL refuses to run as root.
  if is_root; then chown 65534 "$DATABASE"; AS_DATABASE='setpriv --reuid 65534 --regid 65534 --clear-groups'; fi
  if [ -e "$cached" ]; then
    cp -a "$cached" "$DATABASE/data"
  else
    (cd / && $AS_DATABASE "$POSTGRES/initdb" --no-sync --wal-segsize 1 -A trust -U admin "$DATABASE/data") || return 99
    cp -a "$DATABASE/data" "$cached.$$" && mv -T "$cached.$$" "$cached" || rm -rf "$cached.$$"
  fi >/dev/null
  printf 'local all admin trust\nlocal all all password\nhost all all all password\n' >"$DATABASE/data/pg_hba.conf"
  echo Lab-2c8f-pw >database.pw
  start_database &&
    sql "CREATE ROLE wardroom LOGIN CREATEROLE PASSWORD '$(cat database.pw)' IN ROLE pg_signal_backend;
      CREATE TABLE orders (at timestamp DEFAULT now())" &&
    w source add pg postgres --endpoint "$(database_host):5432" --no-tls --user wardroom --password-file database.pw ||
    return 99
}

new_role() {
  [ -e "$DATABASE/down" ] || sql "CREATE ROLE $1; GRANT $1 TO wardroom WITH ADMIN OPTION; GRANT INSERT ON orders TO $1"
}

# The log shows the test when an account has changed.
start_database() {
  (cd / && exec $NETWORK $AS_DATABASE "$POSTGRES/postgres" -D "$DATABASE/data" -k "$DATABASE" -h "$(database_host)" \
    -p 5432 -F -c shared_buffers=2MB -c max_connections=50 -c autovacuum=off -c dynamic_shared_memory_type=mmap \
    -c log_statement=ddl -c lc_messages=C) >>"$DATABASE/log" 2>&1 &
  echo $! >"$LAB/database.pid"
  retry "$POSTGRES/pg_isready" -h "$DATABASE" -U admin -d postgres && rm -f "$DATABASE/down"
}

stop_database() {
  [ ! -e "$DATABASE/down" ] || return 0
  : >"$DATABASE/down"
  kill -INT "$(cat "$LAB/database.pid")"
  wait "$(cat "$LAB/database.pid")"
}

# dump_database ROLE: the part of a dump that has the accounts of a role.
dump_database() { "$POSTGRES/pg_dumpall" -h "$DATABASE" -U admin --roles-only | grep " $1_[0-9]" >"$1.sql"; }

# restore_database ROLE: as on a new server, later accounts and all sessions are gone.
restore_database() {
  [ -s "$1.sql" ] && [ ! -e "$DATABASE/down" ] || return 0
  retry sql "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename IN ('$1_1', '$1_2');
    DROP ROLE IF EXISTS $1_1, $1_2; $(cat "$1.sql")"
}

# print_value SECRET VERSION. With `cat`, wardroom would count the test as a user of the value.
print_value() {
  (exec_on n1 n1 "$WARDROOM" --host "unix://$LAB/n1/socket" run --secret "source=$1@$2" -- \
    sh -c 'dd status=none if="$WARDROOM_SECRETS_DIR/$0"; echo' $1)
}

# --- Backups

backup() { rm -f backup.age; w backup create --recipient $RECIPIENT backup.age; }

# The only manager is lost, and a new machine with its address takes its place.
restore() {
  [ -e backup.age ] && [ ! -e n1/fault ] || return 0
  end_job KILL 1 2
  wipe n1
  start n1 &&
    w backup restore --identity-file identity --advertise-addr "$(address n1)" --listen-addr "$(address n1)" \
      backup.age &&
    w swarm update --old-cluster-gone || return 99
  w secret write-off --node n1 --reason 'installed anew' --yes
  # A backup without the service cannot know what the Docker Swarm has.
  if [ -e swarm ] && ! w service inspect x_sync >/dev/null; then empty_swarm; fi
  return 0
}

has_rotated() { w rotation ls | grep "$1.* done"; }

# --- Jobs: commands that keep running

has_begun() { [ -s "$LAB/$1.out" ] || [ -e "$MEMORY/n1/rendered/job$1" ] || has_ended "$(cat "$LAB/$1.job")"; }

# job NUMBER USER ARGUMENT...
job() {
  local number=$1 user=$2
  shift 2
  end_job TERM $number
  if [ $user = admin ]; then
    exec_on n1 n1 "$WARDROOM" --host "unix://$LAB/n1/socket" "$@" >"$number.out" 2>>n1/log &
  else
    WARDROOM_TOKEN_FILE=$LAB/$user.token exec_on ci n1 "$WARDROOM" "$@" >"$number.out" 2>>ci/log &
  fi
  echo $! >"$number.job"
  retry has_begun $number
}

# end_job SIGNAL NUMBER...
end_job() {
  local signal=$1 number
  shift
  for number; do
    [ -e $number.job ] || continue
    # The program that `render` reloads ends with it.
    rm -f loaded/job$number
    kill -$signal "$(cat $number.job)" 2>/dev/null
    wait "$(cat $number.job)" 2>/dev/null
    rm -f $number.job $number.out loaded/job$number
  done
}

add_runner() { w operator add "$@" --role runner >"$1.new" && mv "$1.new" "$1.token"; }

# What the manual says to do about rendered files. Without --node, the admin vouches for the host programs too.
erase_rendered() {
  [ $# != 1 ] || stop_units '*'
  end_job TERM 1 2
  rm -f "$MEMORY"/n1/rendered/*
  w secret write-off "$@" --reason 'removed by hand' --yes
}

# --- Services

QUICK='--update-monitor 300ms --update-delay 300ms --rollback-monitor 300ms --restart-delay 2s'

# service_of EXECUTOR USER ARGUMENT...
service_of() {
  local executor=$1 user=$2
  shift 2
  set -- service create $QUICK --constraint node.hostname!=n1 "$@"
  # A program with $SLOT must be the only one in its slot on its machine.
  case "$executor $*" in
    files* | swarm* | *start-first*) ;;
    *) set -- "$@" --env 'SLOT={{.Service.Name}}.{{.Task.Slot}} on {{.Node.Hostname}}' --env 'TASK={{.Task.ID}}' ;;
  esac
  case $executor in
    process) set -- "$@" --env "LAB=$LAB" --env "MACHINE=$MEMORY/{{.Node.Hostname}}" -- sh -c "$PROGRAM" ;;
    files) set -- "$@" --executor files --reload-cmd "$LAB/reload" ;;
    swarm) set -- "$@" --executor swarm ;;
    container)
      : >"$LAB/has-containers"
      set -- "$@" --no-resolve-image --container-label "lab=$LAB" --env "LAB=$LAB" --env 'NODE={{.Node.Hostname}}' \
        "$IMAGE" sh -c "$PROGRAM"
      ;;
  esac
  if [ $user = admin ]; then w "$@"; else by $user "$@"; fi
}

# has_read_again PROGRAM FORMER_CHILD. A child that has lost its program belongs to a process that is none.
has_read_again() {
  local child
  grep -qs 'HAS=' "/proc/$1/cmdline" || return 0
  for child in $(cat "/proc/$1/task/$1/children"); do
    if [ $child != $2 ] && is_waiting $child; then return; fi
  done
  return 1
}

# read_again [NODE]: makes every program read its files again, or every container of a node. A program does that when
# its child ends.
read_again() {
  local child program
  for child in $(env -u LAB grep -lszx "LAB=$LAB" /proc/[0-9]*/environ | cut -d/ -f3); do
    [ -z "${1:-}" ] || grep -qszx "NODE=$1" /proc/$child/environ || continue
    is_waiting $child && program=$(sed -n 's/^PPid:\s*//p' /proc/$child/status) && kill -9 $child || continue
    retry has_read_again $program $child || return 99
  done
}

is_waiting() { [ "$(tr '\0' ' ' <"/proc/$1/cmdline")" = 'sleep 9999 ' ]; } 2>/dev/null

# stack_file ON_CHANGE VALUE [TEMPLATE]
stack_file() {
  printf %s "$2" >stack.db
  printf %s "${3:-}" >stack.url
  cat >stack.yml <<END
services:
  web:
    command: [sh, -c, "\${PROGRAM}"]
    environment: [LAB, "MACHINE=$MEMORY/{{.Node.Hostname}}"]
    x-wardroom: {executor: process}
    secrets: [{source: db, x-on-change: "$1"}${3:+, url}]
    deploy:
      replicas: 2
      placement: {constraints: [node.hostname!=n1]}
      update_config: {monitor: 300ms, delay: 300ms}
      restart_policy: {delay: 2s}
secrets:
  db: {file: stack.db}
  ${3:+"url: {file: stack.url, template_driver: golang}"}
END
}

# --- The Docker Swarm

# Starts the lab's own engine in a network of its own. From here on, `docker` and the daemons reach only that one.
new_swarm() {
  local engine=$LAB/swarm
  mkdir "$engine" && echo '{}' >"$engine/daemon.json" && docker save --output "$engine/image" "$IMAGE" || return
  export DOCKER_HOST="unix://$engine/socket"
  unshare --net sh -c 'ip link set lo up && exec "$@"' sh dockerd --log-level error --host "$DOCKER_HOST" \
    --config-file "$engine/daemon.json" --data-root "$engine/data" --exec-root "$engine/exec" \
    --pidfile "$engine/pid" >"$engine/log" 2>&1 &
  retry docker load --input "$engine/image" &&
    docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1 >/dev/null
}

end_swarm() {
  local pid
  rm -f "$LAB/has-containers"
  pid=$(cat "$LAB/swarm/pid") || return
  docker swarm leave --force
  docker ps --all --quiet | xargs -r docker rm --force
  kill $pid
  wait $pid
  # An engine leaves the namespaces of its networks mounted.
  cut -d ' ' -f 2 /proc/self/mounts | grep "^$LAB/swarm/" | sort -r | xargs -r umount --lazy
}

has_no_swarm_container() { [ -z "$(docker ps --quiet --filter label=com.docker.swarm.service.name)" ]; }

empty_swarm() {
  local noun
  for noun in service secret config; do docker $noun ls --quiet | xargs -r docker $noun rm; done
  retry has_no_swarm_container
}

# deploy_in_swarm SERVICE NOUN:NAME...
# Gives a service the secrets and configs by their first names, as `docker stack deploy` does.
deploy_in_swarm() {
  local service=$1 options= add= old object
  shift
  local removals='{{with .Spec.TaskTemplate.ContainerSpec}}{{range .Secrets}} --secret-rm {{.SecretName}}{{end}}'
  removals="$removals"'{{range .Configs}} --config-rm {{.ConfigName}}{{end}}{{end}}'
  if old=$(docker service inspect --format "$removals" $service 2>/dev/null); then add=-add; fi
  for object; do
    docker ${object%:*} inspect ${object#*:} >/dev/null || continue
    options="$options --${object%:*}$add source=${object#*:},target=/run/secrets/${object#*:}"
  done
  if [ "$add" ]; then
    docker service update --detach --no-resolve-image $old $options $service
  else
    docker service create --detach --no-resolve-image --name $service --stop-signal SIGKILL --update-monitor 300ms \
      --env "LAB=$LAB" --env SERVICE=$service $options "$IMAGE" sleep 9998
  fi
}
