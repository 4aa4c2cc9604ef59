#!/bin/bash
# Watches the prefix "col" without a gap: bash watch.sh REVISION HOST:PORT...
# It changes its server each minute, because a frozen server keeps its connections open.
next=$1; shift
while true; do
  for server in "$@"; do
    while read -r line; do
      # Code 14 is UNAVAILABLE: another server may answer.
      [[ $line == '{"code":14,'* ]] && break
      [[ $line =~ ^\{\"revision\":\"([0-9]+) ]] || { echo "$line" >&2; exit 1; }
      next=$((BASH_REMATCH[1] + 1))
      [[ $line == *'"changes":[]'* ]] || echo "$line"
    # A whole line ends in ]}, a line that was cut does not.
    done < <(curl -sSN --connect-timeout 2 --max-time 60 "http://$server/v1/watch?prefix=col&revision=$next" | grep --line-buffered ']}$')
    sleep 0.2
  done
done
