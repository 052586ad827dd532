package kafkatools

import (
	"strings"
	"testing"
)

func TestInvalidJSONInputIsRejected(t *testing.T) {
	_, address := fakeCluster(t)
	const deleteRecords, reassign = "kafka-delete-records --offset-json-file", "kafka-reassign-partitions --execute --reassignment-json-file"
	entry := func(fields string) string {
		return "\ufeff{\"partitions\":\r\n[{\"topic\":\"orders\"," + fields + "}]}"
	}
	for _, test := range []struct{ command, text, want string }{
		{deleteRecords, "", "not a valid JSON"},
		{deleteRecords, "{\"partitions\":[{\"topic\":\"caf\xe9\"}]}", "save it as UTF-8"},
		{deleteRecords, "[]", "expected a JSON object"},
		{deleteRecords, "null", "Missing partitions field"},
		{deleteRecords, `{"version":2}`, "version field value 2"},
		{deleteRecords, entry(`"offset":0`), "needs the fields topic and partition"},
		{deleteRecords, entry(`"partition":0,"ofset":0`), "Missing offset field"},
		{deleteRecords, entry(`"partition":4294967296,"offset":0`), "line 2: unexpected number"},
		{deleteRecords, entry(`"partition":0,"offset":0`) + "{}", "not a valid JSON"},
		{deleteRecords, entry(`"partition":0,"offset":0},{"topic":"orders","partition":0,"offset":1`), "duplicate topic partitions: orders-0"},
		{deleteRecords, entry(`"partition":0,"offset":99`), "OffsetOutOfRangeException"},
		{reassign, entry(`"partition":0`), "replica list cannot be empty"},
		{reassign, entry(`"partition":0,"replicas":[null]`), "contains null"},
		{reassign, entry(`"partition":0,"replicas":[0],"log_dirs":["any","/b"]`), "different from size"},
	} {
		args := append(strings.Fields(test.command), write(t, "input.json", test.text), "--bootstrap-server", address)
		if code, out, stderr := run(t, nil, args[0], args[1:]...); code != 1 || !strings.Contains(out+stderr, test.want) {
			t.Errorf("%q: exit %d\n%s%s", test.text, code, out, stderr)
		}
	}
}
