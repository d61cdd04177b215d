# Run by drills.long.test.ts in Bash. An arrow marks the expected output.
cat > drill.yaml <<'END'
members: 1@127.0.0.1:7121, 2@127.0.0.1:7122, 3@127.0.0.1:7123
shards: 4
END
start() { synod node --config drill.yaml --id $1 --directory drill-$1 --client-listen 722$1 "${@:2}" & pids[$1]=$!; }
stop() { kill ${pids[$1]}; wait ${pids[$1]}; }
at() { synod "${@:2}" --url http://127.0.0.1:722$1; }            # sends a command to one node

for id in 1 2 3; do start $id --bootstrap; done
at 1 status --wait 60 > /dev/null
at 1 put account-7 before                       # → revision 1

# A node crashes. The others keep serving, and it catches up when it restarts.
kill -9 ${pids[1]}
at 2 put account-7 without-1                    # → revision 2
start 1
at 1 status --wait 60 > /dev/null
at 1 get account-7                              # → without-1

# A disk is lost. The node starts with an empty directory, and votes again once it has caught up.
stop 2; rm -r drill-2
start 2 --lost-replicas rejoin
at 2 status --wait 60 > /dev/null
at 2 get account-7                              # → without-1

# A directory is replaced by an old copy. The node detects this, and catches up before it votes.
stop 3; cp -r drill-3 copy-3; start 3
at 3 status --wait 60 > /dev/null
at 3 put account-7 after-the-copy               # → revision 3
stop 3; rm -r drill-3; mv copy-3 drill-3; start 3
at 3 status --wait 60 > /dev/null
at 3 get account-7                              # → after-the-copy

# The majority is down. Stale reads work and writes time out. No data is lost.
stop 1; stop 2
at 3 get account-7 --consistency stale          # → after-the-copy
at 3 put other-key x --timeout 2000 || echo "exit code $?"   # → exit code
start 1; start 2
at 3 status --wait 60 > /dev/null
at 3 get account-7                              # → after-the-copy
for id in 1 2 3; do stop $id; done
