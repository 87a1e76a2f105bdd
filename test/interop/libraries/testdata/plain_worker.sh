#!/bin/sh
# The worker that runs a command, and with the argument "job" that command. See plainWorkers.

if [ "$1" != job ]; then
  exec "$BROKER" queues work "$QUEUE" --topic "$QUEUE" --broker "$SKEIN_URL" --concurrency "$CONCURRENCY" -- sh "$0" job
fi

value=$(cat)
if [ "$value" = flaky ] && [ "$SKEIN_JOB_DELIVERIES" -le 2 ]; then
  exit 1
fi

echo "start $value"
case $value in
  slow) sleep 1 ;;
  crash)
    sleep 0.2
    kill -KILL "$PPID"
    exit
    ;;
  hang) exec sleep 3600 >/dev/null ;; # it outlives a crash, and must not keep the worker's output open
  *) until [ -e "$GATE" ]; do sleep 0.5; done ;;
esac
echo "end $value"
