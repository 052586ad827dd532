package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// The drill writes to a tiered topic and deletes it, while production goes on.
func TestManualRestoreDrill(t *testing.T) {
	r := newRunbook(t)
	steps := r.steps("recovery.md", "Restore drill", 4)
	url := "file://" + t.TempDir()
	key := filepath.Join(t.TempDir(), "backup.key")
	noError(t, os.WriteFile(key, []byte("a made-up secret for this test"), 0o600))
	node := func(backup bool) *broker {
		b := newBroker(t)
		b.properties = filepath.Join(t.TempDir(), "server.properties")
		noError(t, os.WriteFile(b.properties, []byte(strings.Join([]string{
			"log.dirs=" + b.dir, "listeners=PLAINTEXT://" + b.addr, "cluster.listener=" + b.cluster, "log.retention.check.interval.ms=200",
			"remote.log.storage.system.enable=true", "remote.log.storage.url=" + url,
			fmt.Sprint("backup.enable=", backup), "backup.interval.ms=5000", "backup.key.file=" + key,
		}, "\n")), 0o600))
		return b
	}
	live := node(true)
	drill := node(false)
	expand := strings.NewReplacer("URL", url, "backup.key", key, "drill.properties", drill.properties).Replace
	write := func(b *broker, value string) {
		r.run(value+"\n", "streambus produce orders -b "+b.addr)
		eventually(t, "the record has left the disk", func() bool { return offsetAt(t, b, "orders", 0, -4) == offsetAt(t, b, "orders", 0, -1) })
	}
	expect := func(b *broker, topic string, want ...string) (first time.Time) {
		t.Helper()
		var got []string
		for record := range committed(t, b, topic, 1) {
			if got = append(got, string(record.Value)); len(got) == 1 {
				first = record.Timestamp
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s has %q, want %q", topic, got, want)
		}
		return first
	}
	live.start()
	createTopic(t, live, "orders", 1, "remote.storage.enable", "true", "local.retention.ms", "1", "message.timestamp.type", "LogAppendTime")
	write(live, "old")
	written := float64(time.Now().Unix())
	eventually(t, "a restore point", func() bool { return metric(t, live, "streambus_backup_last_timestamp_seconds") > written })
	before := time.Now().Format(time.RFC3339Nano)

	for _, line := range steps[0] {
		r.run("", expand(line))
	}
	if serve := r.args(expand(steps[1][0])); !slices.Equal(serve, []string{"serve", "--config", drill.properties}) {
		t.Fatalf("the manual starts the drill with %q", serve)
	}
	drill.start()
	write(live, "live")
	write(drill, "drill")
	expect(drill, "orders", "old", "drill")
	r.run("", "streambus topic delete orders -b "+drill.addr)
	var found []string
	eventually(t, "the drill's timeline is listed", func() bool {
		found = regexp.MustCompile(`(?m)^([0-9a-f]{16}) +initial`).FindStringSubmatch(r.run("", expand(steps[2][0])))
		return found != nil
	})
	drill.stop()
	retire := expand(steps[3][0])
	if out, err := r.try("y\n", strings.Replace(retire, "TIMELINE", "initial", 1)); err == nil || !strings.Contains(out, "may be in use") {
		t.Fatalf("retiring production: %v\n%s", err, out)
	}
	r.run("y\n", strings.Replace(retire, "TIMELINE", found[1], 1)+" --silent-for 0s")

	live.stop()
	live.start()
	r.run("", expand(steps[0][0]), expand("streambus backup restore URL --key-file backup.key --topic orders:copy --to "+before+" -b "+live.addr))
	if original, restored := expect(live, "orders", "old", "live"), expect(live, "copy", "old"); !original.Equal(restored) {
		t.Errorf("the record had timestamp %v, and is restored with %v", original, restored)
	}
}
