package compat

import (
	"slices"
	"strings"
	"testing"
)

// kafkasFeatures is what kafka-features describe prints of a new cluster of Apache Kafka 4.4.0, without the epoch. A feature whose requests
// are not served yet may be missing.
var kafkasFeatures = []string{
	"eligible.leader.replicas.version SupportedMinVersion: 0 SupportedMaxVersion: 1 FinalizedVersionLevel: 1",
	"group.version SupportedMinVersion: 0 SupportedMaxVersion: 1 FinalizedVersionLevel: 1",
	"kraft.version SupportedMinVersion: 0 SupportedMaxVersion: 1 FinalizedVersionLevel: 1", // 0 if the voters are fixed
	"metadata.version SupportedMinVersion: 3.3-IV3 SupportedMaxVersion: 4.4-IV2 FinalizedVersionLevel: 4.4-IV2",
	"share.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 2",
	"streams.version SupportedMinVersion: 0 SupportedMaxVersion: 1 FinalizedVersionLevel: 1",
	"transaction.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 2",
}

func toolsOfFeatures(t *testing.T, x *toolbox) {
	var described []string
	for line := range strings.Lines(x.run(t, tool("FeatureCommand describe"))) {
		row, _, _ := strings.Cut(strings.TrimPrefix(squeeze(line), "Feature: "), " Epoch: ")
		described = append(described, row)
		name, _, _ := strings.Cut(row, " ")
		if known := slices.Contains(kafkasFeatures, row); !known && name != "streambus.version" && !(againstKafka && name == "kraft.version") {
			t.Errorf("Kafka prints no such line: %s", line)
		}
	}
	for _, i := range []int{0, 1, 3, 6} {
		if !slices.Contains(described, kafkasFeatures[i]) {
			t.Errorf("no line for %s in\n%s", kafkasFeatures[i], strings.Join(described, "\n"))
		}
	}
	const failed = "The update failed for all features since the following feature had an error: "
	for _, step := range []struct {
		command string
		code    int
		want    []string
	}{
		{"upgrade --feature transaction.version=2", 0, []string{"transaction.version was upgraded to 2."}},
		{"downgrade --feature transaction.version=0 --dry-run", 0, []string{"transaction.version can be downgraded to 0."}},
		{"describe", 0, []string{"Feature: " + kafkasFeatures[6] + " Epoch: ..."}},
		{"downgrade --feature transaction.version=0", 0, []string{"transaction.version was downgraded to 0."}},
		{"describe", 0, []string{"Feature: transaction.version SupportedMinVersion: 0 SupportedMaxVersion: 2 FinalizedVersionLevel: 0 Epoch: ..."}},
		{"upgrade --feature transaction.version=1", 0, []string{"transaction.version was upgraded to 1."}},
		{"upgrade --feature transaction.version=3", 1, []string{"Could not upgrade transaction.version to 3. " + failed +
			"Invalid update version 3 for feature transaction.version. Local controller 1 only supports versions 0-2", "1 out of 1 operation(s) failed."}},
		{"downgrade --feature transaction.version=2", 1, []string{"Could not downgrade transaction.version to 2. " + failed +
			"Invalid update version 2 for feature transaction.version. Can't downgrade to a newer version."}},
		{"upgrade --feature no.such=1", 1, []string{"Could not upgrade no.such to 1. " + failed +
			"Invalid update version 1 for feature no.such. Local controller 1 does not support this feature."}},
		{"upgrade --feature transaction.version=2 --feature metadata.version=40", 1, []string{"Could not upgrade transaction.version to 2. ...", "2 out of 2 operation(s) failed."}},
		{"disable --feature transaction.version --feature eligible.leader.replicas.version", 0,
			[]string{"transaction.version was disabled.", "eligible.leader.replicas.version was disabled."}},
		{"upgrade --feature transaction.version=2 --feature eligible.leader.replicas.version=1", 0,
			[]string{"transaction.version was upgraded to 2.", "eligible.leader.replicas.version was upgraded to 1."}},
		{"upgrade --metadata 4.4-IV2", 0, []string{"metadata.version was upgraded to 33."}},
		{"downgrade --feature metadata.version=29", 1, []string{"Could not downgrade metadata.version to 29. " + failed +
			"Unsupported metadata.version downgrade from 33 to 29. Refusing to perform the requested downgrade because it might delete metadata information."}},
		{"version-mapping --release-version 4.4", 0, []string{"metadata.version=33 (4.4)", "transaction.version=2"}},
		{"feature-dependencies --feature transaction.version=2", 0, []string{"transaction.version=2 has no dependencies."}},
	} {
		said := x.call(t, "", "FeatureCommand", tool(step.command)...)
		for _, line := range step.want {
			if said.code != step.code || !hasLine(said.out+said.err, line) {
				t.Errorf("%s: exit code %d, no line %q in\n%s%s", step.command, said.code, line, said.out, said.err)
			}
		}
	}
}

// TestFeatureCommand shows and sets levels as kafka-features does.
func TestFeatureCommand(t *testing.T) {
	parallel(t)
	c := newCommands(t, startBroker(t))
	for _, step := range []struct{ command, want, refusal string }{
		{"describe", "metadata.version 33 (4.4-IV2) 7-33 (3.3-IV3 to 4.4-IV2)", ""},
		{"describe", "transaction.version 2 0-2", ""},
		{"downgrade transaction.version=0 --dry-run", "transaction.version 2 0 would change", ""},
		{"downgrade transaction.version=0", "transaction.version 2 0 changed", ""},
		{"describe", "transaction.version 0 0-2", ""},
		{"upgrade transaction.version=3", "", "Local controller 1 only supports versions 0-2"},
		{"downgrade metadata.version=4.2-IV1", "", "Refusing to perform the requested downgrade because it might delete metadata information."},
		{"upgrade transaction.version metadata.version=4.4-IV2", "transaction.version 0 2 changed", ""},
	} {
		out, err := c.run("feature " + step.command)
		if step.refusal == "" && (err != nil || !hasLine(out, step.want)) || step.refusal != "" && (err == nil || !strings.Contains(err.Error(), step.refusal)) {
			t.Errorf("%s: %v\n%s", step.command, err, out)
		}
	}
}

// TestTransactionsSurviveVersionChanges has one long-lived producer, and a new one at each feature level.
func TestTransactionsSurviveVersionChanges(t *testing.T) {
	parallel(t)
	if againstKafka {
		t.Skip("at level 0 Apache Kafka can't write the state of a producer that has used level 2")
	}
	b := startBroker(t)
	createTopic(t, b, "levels", 1)
	c := newCommands(t, b)
	var want []string
	commit := func(d *driver, producer int, value string) {
		t.Helper()
		d.must("txn_begin", fields{"producer": producer}, nil)
		d.must("txn_produce", fields{"producer": producer, "topic": "levels", "records": []fields{{"partition": 0, "value": []byte(value)}}}, nil)
		d.must("txn_commit", fields{"producer": producer}, nil)
		want = append(want, value)
	}
	open := func(d *driver, id string) int {
		var got struct{ Producer int }
		d.must("txn_open", fields{"transactional_id": id, "timeout_ms": 60_000}, &got)
		return got.Producer
	}
	d := startDriver(t, b, clientNamed(t, "kafka-clients-4.4.0"))
	stays := open(d, "stays")
	commit(d, stays, "first")
	for _, step := range []string{"downgrade transaction.version=0", "upgrade transaction.version=1", "upgrade transaction.version"} {
		if out, err := c.run("feature " + step); err != nil || !strings.Contains(out, "changed") {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
		commit(d, stays, step)
		commit(d, open(d, step), "new at "+step)
	}
	d.quit()
	mustReadCommitted(t, b, "levels", want...)
}
