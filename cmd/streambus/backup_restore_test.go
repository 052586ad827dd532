package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestRestoreSeveralTopicsToOnePoint(t *testing.T) {
	url := "file://" + t.TempDir()
	b := "--bootstrap=" + broker(t, "", "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000", "remote.log.storage.url="+url)
	for _, topic := range []string{"orders", "payments"} {
		must(t, "", "topic", "create", topic, b)
		must(t, topic+"\n", "produce", topic, b)
	}
	attempt := 0
	testwait.NoError(t, func() error { // until a round has both records
		attempt++
		code, out, stderr := call(t, "", "backup", "restore", url, b, "-o", "json",
			fmt.Sprint("--topic=orders:orders", attempt), fmt.Sprint("--topic=payments:payments", attempt))
		var got []restoredTopic
		if code != exitClean || json.Unmarshal([]byte(out), &got) != nil || len(got) != 2 || got[0].Records+got[1].Records != 2 {
			return fmt.Errorf("exit code %d: %s%s", code, out, stderr)
		}
		if !got[0].At.Equal(got[1].At) {
			t.Errorf("the topics have different points: %s", out)
		}
		return nil
	})
	for _, topic := range []string{"orders", "payments"} {
		if out := must(t, "", "consume", fmt.Sprint(topic, attempt), b, "-e"); out != topic+"\n" {
			t.Errorf("the copy of %s has %q", topic, out)
		}
	}
	if code, _, stderr := call(t, "", "backup", "restore", url, b, "--topic=orders:same", "--topic=payments:same"); code == exitClean || !strings.Contains(stderr, "twice") {
		t.Errorf("two topics with one new name: exit code %d: %s", code, stderr)
	}
}

func TestRestoreReportsWhichConfigsTheClusterRejects(t *testing.T) {
	url := "file://" + t.TempDir()
	source := "--bootstrap=" + broker(t, "", "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000", "remote.log.storage.url="+url,
		"remote.log.storage.system.enable=true", "schema.registry.listener=127.0.0.1:0")
	target := "--bootstrap=" + broker(t, "")
	for _, c := range [][2]string{{"validated", "confluent.value.schema.validation=true"}, {"tiered", "remote.storage.enable=true"}} {
		must(t, "", "topic", "create", c[0], source)
		must(t, "a\n", "produce", c[0], source)
		must(t, "", "config", "set", "topic", c[0], c[1], source)
	}
	must(t, "", "topic", "create", "last", source)
	testwait.Until(t, "a restore point has all topics", func() bool {
		code, _, _ := call(t, "", "backup", "restore", url, target, "--topic=last", "--dry-run")
		return code == exitClean
	})

	code, out, stderr := call(t, "", "backup", "restore", url, target, "--topic=tiered:local")
	if code != exitClean || !strings.Contains(out, "1 record (") || !strings.Contains(stderr, "warning: topic local keeps its records on the brokers' disks") {
		t.Errorf("a tiered topic: exit code %d: %s%s", code, out, stderr)
	}
	code, out, stderr = call(t, "", "backup", "restore", url, target, "--topic=validated", "--topic=tiered")
	if code == exitClean || strings.Count(out, "1 record (") != 2 || strings.Contains(stderr, "delete it") ||
		!strings.Contains(stderr, "confluent.value.schema.validation=true") || !strings.Contains(stderr, "schema.registry.listener") {
		t.Errorf("a validated topic: exit code %d: %s%s", code, out, stderr)
	}
	code, _, stderr = call(t, "", "backup", "restore", url, target, "--topic=tiered")
	if code == exitClean || !strings.Contains(stderr, "interrupted restore") {
		t.Errorf("an existing topic: exit code %d: %s", code, stderr)
	}
}

func TestCommandsReportThatABackupHasNoCredentials(t *testing.T) {
	url := "file://" + t.TempDir()
	broker(t, "", "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000", "remote.log.storage.url="+url)
	for _, args := range [][]string{{"list"}, {"verify"}, {"restore", "--data-dir", t.TempDir(), "--dry-run"}} {
		var out string
		testwait.Until(t, "backup "+args[0]+" succeeds", func() bool {
			var code int
			code, out, _ = call(t, "", append([]string{"backup", args[0], url}, args[1:]...)...)
			return code == exitClean
		})
		if !strings.Contains(out, "warning: the backup has no credentials") {
			t.Errorf("backup %s prints %s", args[0], out)
		}
	}
}

func TestRestoreNoticesAnotherStore(t *testing.T) {
	t.Parallel()
	for configured, want := range map[string]bool{"": false, "s3://copy/p/?region=x": false, "s3://copy/q": true, "s3://first/p": true} {
		if got := isOtherStore(configured, "s3://copy/p"); got != want {
			t.Errorf("%q: %v, want %v", configured, got, want)
		}
	}
}

func TestRestoreReportsWhatBecomesOfIcebergTables(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	for want, c := range map[tablesCase]struct {
		flags        map[string]string
		silent       time.Duration
		onlyMetadata bool
	}{
		tablesContinue:  {onlyMetadata: true},
		tablesOfDrill:   {flags: map[string]string{"backup.enable": "false"}, silent: time.Hour},
		originalRunning: {silent: time.Minute},
		originalStopped: {silent: time.Hour},
	} {
		cfg, _, err := config.Load(config.Sources{Flags: c.flags})
		if err != nil {
			t.Fatal(err)
		}
		got := describeRestoredTables(backup.Restored{IcebergTopics: []string{"orders"}, Heartbeat: now.Add(-c.silent)}, cfg, c.onlyMetadata, now)
		if got.Case != want || strings.Contains(got.String(), "take-over") != (want == originalRunning || want == originalStopped) {
			t.Errorf("got %+v, want %s", got, want)
		}
		if got := describeRestoredTables(backup.Restored{}, cfg, c.onlyMetadata, now); got != nil {
			t.Errorf("without tables: %+v", got)
		}
	}
}
