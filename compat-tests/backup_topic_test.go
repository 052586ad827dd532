package compat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mustRun runs a command of the program and returns what it prints.
func (b *broker) mustRun(args ...string) string {
	b.t.Helper()
	out, err := exec.Command(b.program, args...).CombinedOutput()
	if err != nil {
		b.t.Fatalf("streambus %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// TestBackupRestoresOneTopic restores a tiered and a non-tiered topic to a point in time, into the running cluster, from a copy of the
// store.
func TestBackupRestoresOneTopic(t *testing.T) {
	parallel(t)
	notKafka(t)
	dir, other, key := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("a secret that all nodes have"), 0o600); err != nil {
		t.Fatal(err)
	}
	store := "file://" + dir
	b := startBroker(t, "--set", "backup.enable=true", "--set", "remote.log.storage.url="+store, "--set", "backup.interval.ms=5000",
		"--set", "remote.log.storage.system.enable=true", "--set", "backup.key.file="+key, "--set", "log.retention.check.interval.ms=500")
	createTopic(t, b, "tiered", 2, "remote.storage.enable", "true", "segment.bytes", "1048576", "local.retention.bytes", "1048576")
	createTopic(t, b, "plain", 2)
	client := openClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	send := func(word string) {
		t.Helper()
		var records []*kgo.Record
		for i := range 2000 {
			for _, topic := range []string{"tiered", "plain"} {
				r := kgo.KeyStringRecord(fmt.Sprint(i), word+strings.Repeat(".", 2000))
				r.Topic, r.Partition, r.Headers = topic, int32(i%2), []kgo.RecordHeader{{Key: "h", Value: []byte(word)}}
				records = append(records, r)
			}
		}
		if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	awaitBackup := func() {
		t.Helper()
		written := float64(time.Now().UnixMilli()) / 1000
		eventually(t, "a restore point has all records", func() bool { return metric(t, b, "streambus_backup_last_timestamp_seconds") > written })
	}
	send("wanted")
	awaitBackup()
	then := time.Now()
	first := metric(t, b, "streambus_backup_bytes_total")
	b.kill9()
	b.start()
	send("later")
	awaitBackup()
	if bytes := metric(t, b, "streambus_backup_bytes_total"); bytes == 0 || bytes > first*5/4 {
		t.Errorf("%v bytes were put before the restart, and %v since, for as many records: the first ones once more", first, bytes)
	}
	if out := b.mustRun("verify", store, "--deep", "--key-file", key); !strings.Contains(out, "no problems") {
		t.Errorf("verify: %s", out)
	}
	b.mustRun("backup", "copy", store, "file://"+other)
	if out := b.mustRun("backup", "copy", store, "file://"+other); !strings.Contains(out, "had") {
		t.Error(out)
	}
	for _, topic := range []string{"tiered", "plain"} {
		out := b.mustRun("backup", "restore", "file://"+other, "--topic", topic+":"+topic+"-then", "--to", then.Format(time.RFC3339Nano), "--key-file", key, "-b", b.addr)
		t.Logf("%s", out)
		n := 0
		for r := range committed(t, b, topic+"-then", 2) {
			if want := fmt.Sprint(2*(r.Offset) + int64(r.Partition)); string(r.Key) != want || !strings.HasPrefix(string(r.Value), "wanted") || len(r.Headers) != 1 || r.Timestamp.After(then) {
				t.Fatalf("record %d of %s-%d is %q at %v, want key %s", r.Offset, r.Topic, r.Partition, r.Key, r.Timestamp, want)
			}
			n++
		}
		if n != 2000 {
			t.Errorf("%s had 2000 records, and has %d", topic, n)
		}
	}
	if out, err := exec.Command(b.program, "backup", "list", store).CombinedOutput(); err == nil {
		t.Errorf("without the key: %s", out)
	}
	damageBackup(t, b, dir, key)
}

// damageBackup deletes a chunk, cuts another one, and flips a bit in a third. Each is named.
func damageBackup(t *testing.T, b *broker, dir, key string) {
	t.Helper()
	var chunks []string
	eventually(t, "there are three rounds", func() bool {
		chunks = nil
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.Contains(path, "/backup/data/") {
				chunks = append(chunks, path)
			}
			return err
		})
		return err == nil && len(chunks) > 2
	})
	cut, gone, flipped := chunks[0], chunks[1], chunks[2]
	data, err := os.ReadFile(flipped)
	if err == nil {
		data[len(data)-20] ^= 4
		err = errors.Join(os.Remove(gone), os.Truncate(cut, 40), os.WriteFile(flipped, data, 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(b.program, "verify", "file://"+dir, "--deep", "--key-file", key).CombinedOutput()
	if err == nil {
		t.Error("verify finds nothing")
	}
	for what, name := range map[string]string{"deleted": strings.SplitN(filepath.Base(gone), "-", 2)[0], "cut": filepath.Base(cut), "flipped": filepath.Base(flipped)} {
		if !strings.Contains(string(out), name) {
			t.Errorf("the chunk that was %s, %s, is not named:\n%s", what, name, out)
		}
	}
}
