# The host programs that use the files of a files service. Read this file after lab.sh.
#
# A unit is the directory $LAB/units/NODE.SERVICE.KIND and, with root, a cgroup that is removed when the unit is
# stopped, as under systemd. Each process of a unit lists the values that it has in the file has.PID. Values that were
# read by a process which wardroom may be unable to identify are appended to $LAB/untraced.
#
# KIND     at its start                            on a reload
# once     reads its files                         does nothing
# exports  exports what `cat` prints, and execs    does nothing
# rereads  reads its files                         reads them again
# forks    reads its files, and forks two workers  reads them again; the workers keep their values
# crashes  reads its files, and forks a worker     reads them again and exits; the worker stays

# `load` uses only builtins, so that the program itself opens the files. It keeps the value of a file that is gone.
HOST_PROGRAM='
load() {
  kept=
  for entry in $has; do [ -e "$FILES/${entry%%:*}" ] || kept="$kept $entry"; done
  has=$kept
  echo "$has" >has.$$
  for file in "$FILES"/*; do
    value=
    read -r value <"$file"
    has="$has ${file##*/}:$value"
  done
  echo "$has" >has.$$
}
fork() { read -r _ <>idle & echo "$has" >has.$!; }

[ -z "$CGROUP" ] || echo $$ >"$CGROUP/cgroup.procs" || exit
cd "$UNIT" && exec 3<>reloads
if [ $KIND = exports ]; then
  export HAS="$(for file in "$FILES"/*; do cat "$file"; echo; done)"
  echo "$HAS" | tee has.$$ >>"$LAB/untraced"
  exec sleep infinity >ready
fi
load
case $KIND in forks) fork; fork ;; crashes) fork ;; esac
: >ready
while read -r _ <&3; do
  [ $KIND = once ] || load
  [ $KIND != crashes ] || { echo "$has" >>"$LAB/untraced"; exit 1; }
done'

# The reload command of every files service. Like a signal, it does not wait for the programs.
RELOAD_UNITS='#!/bin/sh
echo "$(date +%s%3N) $(realpath "$WARDROOM_SECRETS_DIR")" >>"${0%/*}/reloads"
for unit in "${0%/*}"/units/*; do
  if [ "$unit/files" -ef "$WARDROOM_SECRETS_DIR" ]; then echo 1<>"$unit/reloads"; fi
done
exit 0'

# Sets $CGROUPS to the parent of the lab's cgroups, if it may create any.
prepare_units() {
  local root
  mkdir units && echo "$RELOAD_UNITS" >reload && chmod 700 reload || return
  is_root || return 0
  for root in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
    if [ -e $root/cgroup.procs ]; then CGROUPS=$(mktemp -d $root/lab-XXXXXX); return 0; fi
  done
}

remove_cgroups() { [ -z "$CGROUPS" ] || retry find "$CGROUPS" -depth -type d -delete; }

# restart_unit SERVICE KIND NODE: starts the program anew on this node, or else on another that has the files. It runs
# on only one, because a twin would keep its values valid when wardroom loses track of it.
restart_unit() {
  local node files unit cgroup
  stop_units "*.$1.$2" || return 99
  for node in $3 $NODES; do
    files=$LAB/$node/socket.files/$1 unit=$LAB/units/$node.$1.$2 cgroup=${CGROUPS:+$CGROUPS/$node.$1.$2.service}
    [ -d "$files" ] || continue
    mkdir "$unit" $cgroup && mkfifo "$unit/reloads" "$unit/idle" && ln -s "$files" "$unit/files" || return 99
    UNIT=$unit CGROUP=$cgroup FILES=$files KIND=$2 sh -c "$HOST_PROGRAM" >/dev/null 2>&1 &
    retry test -e "$unit/ready"
    return
  done
}

# stop_units PATTERN
stop_units() {
  local unit
  for unit in "$LAB"/units/$1; do
    [ -e "$unit" ] || continue
    end_programs "UNIT=$unit"
    [ -z "$CGROUPS" ] || retry rmdir "$CGROUPS/${unit##*/}.service" || return 99
    rm -r "$unit"
  done
}

# stray_cat SERVICE: somebody outside of any unit looks at the files.
stray_cat() {
  local file
  for file in "$LAB"/n?/socket.files/$1/*; do cat "$file"; echo; done >>"$LAB/untraced" 2>/dev/null
}
