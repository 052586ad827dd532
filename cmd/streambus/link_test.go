package main

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/msktest"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

func TestLinkCommandsOfMigration(t *testing.T) {
	t.Parallel()
	small := map[string]string{"offsets.topic.num.partitions": "1"}
	source, atSource := startEmbedded(t, embedded.Options{Config: small, Topics: map[string]int{"orders": 1, "probe": 1}})
	standby, b := startEmbedded(t, embedded.Options{Config: small, Admin: true})
	expect := func(line string, succeeds bool, want string) {
		t.Helper()
		code, stdout, stderr := call(t, "", append(strings.Fields(line), b)...)
		if (code == exitClean) != succeeds || !strings.Contains(stdout+stderr, want) {
			t.Fatalf("%s: exit code %d, want %q in %s%s", line, code, want, stdout, stderr)
		}
	}
	must(t, "password\n", "user", "add", "alice", atSource)
	expect("link create old --from "+source.Addrs()[0], false, "\nstreambus: --mode standby: they are redirected")
	expect("link create old --mode standby --exclude-topics probe --bandwidth 1000000 --from "+source.Addrs()[0], true, "(standby) copies 1 topics")
	expect("link alter old --unset bandwidth --replicas 1", true, "--bandwidth changes from 1000000 to unset\n--replicas changes from unset to 1\n")
	expect("link alter old --unset rename", false, "is not a setting")
	expect("link switch old --idle 1s", false, "cannot log in here (alice")
	if page := getBody(t, standby.AdminURL()+"/links"); !strings.Contains(page, "cannot log in here (alice") {
		t.Errorf("the console does not show what remains: %s", page)
	}
	expect("link switch old --idle 1s --force", true, "warning: users")
	must(t, "late\n", "produce", "orders", atSource)
	awaitFinding(t, standby, b, "link_late_writes")
	expect("link delete old --delete-mirrors", false, "link save old")
	expect("link save old", true, "saved in orders.lost")
	awaitHealthy(t, b)
	expect("link back old", true, "has received 0 records")
	awaitFinding(t, standby, b, "link_going_back")
	if page := getBody(t, standby.AdminURL()+"/links"); !strings.Contains(page, "Returned") || strings.Contains(page, "Failing") {
		t.Errorf("the console does not show a completed return: %s", page)
	}
	expect("link delete old", true, "is deleted")
}

func TestLinkCommandsBypassACurrentProfileWithIAM(t *testing.T) {
	source, _ := startEmbedded(t, embedded.Options{Topics: map[string]int{"orders": 1}})
	msk := msktest.Start(t, source.Addrs()[0])
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	_, b := startEmbedded(t, embedded.Options{Config: map[string]string{"link.iam.hosts": "127.0.0.1"}})
	must(t, "", "profile", "add", "msk", "-b", msk.Addr, "--tls-ca", msk.CAFile, "--sasl-mechanism", "AWS_MSK_IAM")
	must(t, "", "link", "create", "msk", "--mode", "standby", "--from-profile", "msk", "--skip", "acls", b)
	must(t, "", "link", "describe", "msk", b)
	must(t, "", "topic", "list", "-b", msk.Addr) // other commands keep the profile
	if code, _, _ := call(t, "", "link", "describe", "msk", "--profile", "msk", "--timeout", "1s", b); code == exitClean {
		t.Error("a profile that the command names was ignored")
	}
}

func TestLinkUsersReadsCurrentCredentials(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	written := time.Unix(1_700_000_000, 0)
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	if _, _, err := readKafkaUsers(dir); err == nil {
		t.Error("an empty directory counts as a cluster without users")
	}
	key := strings.Repeat("k", 32)
	record := append(kbin.AppendCompactString([]byte{1, 11, 0}, "alice"), 1) // a UserScramCredentialRecord
	for range 3 {
		record = kbin.AppendCompactString(record, key)
	}
	builder := kafkaproto.NewBuilder()
	builder.LeaderEpoch = 1
	builder.Append(kafkaproto.Record{Timestamp: kafkaproto.Timestamp(written.UnixMilli()), Value: append(kbin.AppendInt32(record, 4096), 0)})
	batch, _ := builder.Batch()
	write(kafkaimport.FileName(0, ".log"), batch)
	described := strings.ReplaceAll("Configs for user-principal 'alice' are SCRAM-SHA-256=salt=@,stored_key=@,server_key=@,iterations=4096\n",
		"@", base64.StdEncoding.EncodeToString([]byte(key)))
	text := write("users.txt", []byte(described))
	if err := os.Chtimes(text, written, written); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, write(kafkaimport.FileName(0, "-0000000000.checkpoint"), nil), text} {
		users, asOf, err := readKafkaUsers(path)
		if err != nil || asOf != written.UnixMilli() || string(users[controller.ScramUser{Name: "alice", Mechanism: 1}].Salt) != key {
			t.Errorf("%s: %d users as of %d, %v", path, len(users), asOf, err)
		}
	}
}
