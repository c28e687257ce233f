#!/bin/sh
# An ordered lock: who asked first gets it first. Every contender has a key under the name of the
# lock; the one with the lowest create revision holds it, the others each wait for the one before
# them. So listing the keys by create revision shows the queue.
set -eu
name=/examples/ordered
turns="${TMPDIR:-/tmp}/ordered.$$"
trap 'rm -f "$turns" "$turns.go"' EXIT
: >"$turns"

# The first one holds the lock until three others wait.
etcdctl lock $name -- sh -c "until [ -e '$turns.go' ]; do sleep 0.05; done" &
until [ "$(etcdctl get --prefix $name/ --keys-only | grep -c .)" -eq 1 ]; do sleep 0.05; done
for who in ann bob carl; do
    TURNS=$turns WHO=$who etcdctl lock $name -- sh -c 'echo "$WHO" >>"$TURNS"' &
    # The next one asks when this one stands in line.
    want=$((${want:-1} + 1))
    until [ "$(etcdctl get --prefix $name/ --keys-only | grep -c .)" -eq $want ]; do sleep 0.05; done
done
echo "In line, the holder first: $(etcdctl get --prefix $name/ --keys-only --sort-by=CREATE | grep -c .) contenders."
: >"$turns.go"
wait
echo "The clients acquired the lock in this order:"
cat "$turns"
