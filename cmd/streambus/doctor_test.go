package main

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/production"
)

// broker starts a node on a free port that advertises what is asked for, or what it is bound to if that is empty. settings are key=value.
func broker(t *testing.T, advertise string, settings ...string) string {
	t.Helper()
	flags := map[string]string{
		"log.dirs": filepath.Join(t.TempDir(), "data"), "listeners": "PLAINTEXT://127.0.0.1:0",
		"cluster.listener": "127.0.0.1:0", "admin.listener": "127.0.0.1:0",
	}
	for _, setting := range settings { // a flag would take precedence
		name, _, _ := strings.Cut(setting, "=")
		delete(flags, name)
	}
	if advertise != "" {
		flags["advertised.listeners"] = "PLAINTEXT://" + advertise
	}
	cfg, _, err := config.Load(config.Sources{Flags: flags, Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	n, err := startNode(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(t.Context()) })
	return n.Addr()
}

func TestTheDoctorFindsNoProblemWithABrokerAsItStarts(t *testing.T) {
	at := broker(t, "")
	must(t, "x\n", "produce", "a", "-b", at)
	out := must(t, "", "doctor", "-b", at)
	for _, want := range []string{"bootstrap " + at, "1 partition, each with a leader", "broker 1 of this cluster answers there", "no problems"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}

func TestTheDoctorPrintsTheAdvertisedAddressBesideTheBootstrapAddress(t *testing.T) {
	const advertised = "kafka-1..invalid:9092" // the empty label fails the lookup without a DNS query
	at := broker(t, advertised)
	code, out, stderr := call(t, "", "doctor", "-b", at, "-o", "json")
	var report struct {
		Problems int
		Brokers  []struct{ Bootstrap, Advertised, Answers string }
		Findings []struct{ Severity, What, Why, Do string }
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || code != exitFailed || stderr != "" || report.Problems != 1 {
		t.Fatalf("%d %v %s%s", code, err, out, stderr)
	}
	if b := report.Brokers[0]; b.Bootstrap != at || b.Advertised != advertised || !strings.HasPrefix(b.Answers, "name ") {
		t.Errorf("%+v", b)
	}
	last := report.Findings[len(report.Findings)-1]
	if last.Severity != "problem" || !strings.Contains(last.Do, "advertised.listeners=PLAINTEXT://"+at) {
		t.Errorf("%+v", last)
	}
}

func TestTheDoctorsFlagsAreCompleted(t *testing.T) {
	if out := must(t, "", "__complete", "doctor", "-o", ""); !strings.HasPrefix(out, "table\njson\nyaml\n:4") {
		t.Errorf("-o: %q", out)
	}
	if out := must(t, "", "__complete", "doctor", "-b", ""); !strings.HasPrefix(out, ":4") {
		t.Errorf("-b: %q", out)
	}
	if out := must(t, "", "__complete", "doc"); !strings.HasPrefix(out, "doctor\t") {
		t.Errorf("name: %q", out)
	}
}

func TestDoctorProductionExitStatus(t *testing.T) {
	at := broker(t, "")
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	ignoreAll := " --ignore " + strings.Join(production.Names(), ",")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{at + " --production", exitFailed, "fix: Set `backup.enable=true`"},
		{at + " --production -o json", exitFailed, `"ready": false`},
		{at + " --production" + ignoreAll, 0, "\nready for production"},
		{kafka.ListenAddrs()[0] + " --production" + ignoreAll, exitFailed, "readiness unknown"},
		{at + " --production --ignore rack", exitUsage, "racks"},
		{at + " --ignore racks", exitUsage, "requires --production"},
	} {
		if code, out, stderr := call(t, "", strings.Fields("doctor -b "+c.args)...); code != c.code || !strings.Contains(out+stderr, c.want) {
			t.Errorf("%s: exit status %d, want %d and %q in\n%s%s", c.args, code, c.code, c.want, out, stderr)
		}
	}
}
