# Runs a daemon as its systemd unit would. Arguments: USER STATE PROGRAM ARGUMENTS…
# Stops the daemon when standard input closes, that is, when the parent exits for any reason.
exec 3<&0 2>&1
user=$1 state=$2
shift 2
install -d -m 0750 -o "$user" "$state" && rm -f "$state/pid" || exit 1
(
	# Debian's AppArmor profiles allow only the paths of Debian's own units.
	{ echo "exec unconfined" > /proc/self/attr/exec; } 2> /dev/null
	exec "$@"
) < /dev/null 3<&- &
daemon=$!
(
	read -r _ <&3
	kill "$daemon"
	sleep 5
	kill -9 "$daemon"
) > /dev/null &
watcher=$!
exec 3<&-
wait "$daemon"
status=$?
kill "$watcher" 2> /dev/null
exit "$status"
