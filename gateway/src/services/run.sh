# Runs a daemon as the unit of the package would: USER STATE PROGRAM ARGUMENTS…
# It ends with whoever holds the other end of the standard input, however that ends.
exec 3<&0 2>&1
user=$1 state=$2
shift 2
install -d -m 0750 -o "$user" "$state" && rm -f "$state/pid" || exit 1
(
	# Where AppArmor is on, Debian's profiles know only the files of Debian's units.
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
