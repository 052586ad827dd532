#!/bin/bash
# Measures what one node makes its disk do over three retention periods, including sorting, reclamation, the index and the file
# system's journal. DIR must be on a block device that nothing else uses. Linux only; needs curl.
#
# Written, copied and read are per byte produced. If small batches are copied less than once, sorting has not kept up with so short a
# retention: raise PERIOD or lower the rate.
#
# Usage: bench/disk-cost.sh DIR [BATCH_BYTES:BATCHES_PER_SECOND ...]
set -euo pipefail

dir=${1:?usage: $0 DIR [BATCH_BYTES:BATCHES_PER_SECOND ...]}
shift
[ $# -gt 0 ] || set -- 1000:100 1000:1500 16000:300 100000:100 500000:20
streambus=${STREAMBUS:-bin/streambus}
period=${PERIOD:-10} # retention.ms and segment.ms, in seconds
port=${PORT:-19092}  # and the next two
counters=/sys/dev/block/$(findmnt -no MAJ:MIN -T "$dir" | tr -d ' ')/stat

# sample prints the time, the bytes produced, the device's read and write operations and sectors, and the bytes copied.
sample() {
	curl -fsS "127.0.0.1:$((port + 1))/metrics" | awk -v now="$(date +%s.%N)" -v device="$(cat "$counters")" '
		/^streambus_log_appended_bytes_total/ { produced += $2 }
		/^streambus_log_compacted_bytes_total/ { copied += $2 }
		END { split(device, d); printf "%s %.0f %s %s %s %s %.0f", now, produced, d[1], d[3], d[5], d[7], copied }'
}

measure() (
	data=$(mktemp -d "$dir/disk-cost.XXXXXX")
	trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -r "$data"' EXIT
	"$streambus" serve --data-dir "$data" --listen "PLAINTEXT://127.0.0.1:$port" --admin-listen "127.0.0.1:$((port + 1))" \
		--cluster-listen "127.0.0.1:$((port + 2))" --set log.level=error --set log.retention.check.interval.ms=1000 \
		--set log.wal.file.bytes=$((32 << 20)) >&2 &
	curl -fs -o /dev/null --retry 60 --retry-delay 1 --retry-all-errors "127.0.0.1:$((port + 1))/readyz"
	# The jitter makes the partitions roll at different times.
	"$streambus" bench produce -q -b "127.0.0.1:$port" --partitions 50 --connections 20 --batch 1 --record-size "$1" --rate "$2" \
		--duration "$((5 * period + 2))s" --config "retention.ms=${period}000" --config "segment.ms=${period}000" \
		--config "segment.jitter.ms=$((period * 500))" --config message.timestamp.type=LogAppendTime >/dev/null &
	producer=$!
	sleep $((2 * period))
	before=$(sample)
	sleep $((3 * period))
	after=$(sample)
	wait "$producer"
	echo "$before $after" | awk -v batch="$1" '{
		seconds = $8 - $1; bytes = $9 - $2
		printf "%11d %6.2f %7.2f %6.2f %5.2f %6.0f\n", batch, bytes / seconds / 1e6,
			($13 - $6) * 512 / bytes, ($14 - $7) / bytes, ($11 - $4) * 512 / bytes, ($10 - $3 + $12 - $5) / seconds
	}'
)

echo "batch bytes   MB/s written copied  read   IOPS"
for row in "$@"; do
	measure "${row%:*}" "${row#*:}"
done
