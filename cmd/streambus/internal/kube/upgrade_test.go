package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/health"
)

// statefulSet returns a StatefulSet whose template has the checksum "new". The replacements are pairs of texts of its JSON.
func statefulSet(t *testing.T, replicas int, replacements ...string) *StatefulSet {
	t.Helper()
	text := fmt.Sprintf(`{"metadata": {"name": "bus"}, "spec": {"replicas": %d, "updateStrategy": {},
		"template": {"metadata": {"annotations": {"streambus.io/template-checksum": "new", "streambus.io/log-dirs": "/data/a"}}, "spec": {
			"volumes": [{"name": "cluster", "secret": {"secretName": "generated"}}],
			"containers": [{"name": "streambus", "env": [{"name": "KAFKA_CONTROLLER_QUORUM_VOTERS", "value": "0@bus-0:9093"},
				{"name": "KAFKA_INTER_BROKER_LISTENER_NAME", "value": "CLIENTS"}, {"name": "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "value": "CLIENTS:PLAINTEXT"}]}]}},
		"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "1Gi"}}}}]}}`, replicas)
	set := new(StatefulSet)
	if err := json.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(text)), set); err != nil {
		t.Fatal(err)
	}
	return set
}

// pods makes one pod for each word: old or new for its revision, followed by -down, -idle or -terminating. "missing" makes none.
func pods(t *testing.T, words string) (all []Pod) {
	for ordinal, word := range strings.Fields(words) {
		revision, state, _ := strings.Cut(word, "-")
		p := statefulSet(t, 0, `"new"`, `"`+revision+`"`).Spec.Template
		p.Metadata.Name = fmt.Sprint("bus-", ordinal)
		p.Status.Conditions = []condition{{"Ready", "True"}}
		switch state {
		case "down":
			p.Status.Conditions[0].Status = "False"
		case "idle":
			p.Metadata.Annotations[maintenanceAnnotation] = "true"
		case "terminating":
			p.Metadata.DeletionTimestamp = "2026-01-01T00:00:00Z"
		}
		if word != "missing" {
			all = append(all, p)
		}
	}
	return all
}

var maintenance = []string{`"annotations": {`, `"annotations": {"streambus.io/maintenance": "true", `}

func TestRolloutChecksTheNodesThatItWouldStop(t *testing.T) {
	strategy := func(fields string) []string {
		return []string{`"updateStrategy": {}`, `"updateStrategy": {` + fields + `}`}
	}
	for _, c := range []struct {
		name, pods     string
		wanted         []string
		unsafe, behind []int32
		checked        []int32
		rejection      string
	}{
		{name: "healthy", pods: "old old old", checked: []int32{2, 1, 0}},
		{name: "lower pod down", pods: "old-down old old", unsafe: []int32{1, 2}, checked: []int32{2}, rejection: "kubectl delete pod bus-0"},
		{name: "lower pod missing", pods: "old missing old", unsafe: []int32{0, 2}, checked: []int32{2}, rejection: "stop bus-2 while bus-1 is not ready"},
		{name: "lower pod terminating", pods: "old-terminating old old", unsafe: []int32{1, 2}, checked: []int32{2}, rejection: "bus-0 is not ready"},
		{name: "lower pod down, but not needed", pods: "old-down old old old old", checked: []int32{4, 3, 2, 1}},
		{name: "ready but degraded", pods: "old old old", unsafe: []int32{1}, checked: []int32{2, 1}, rejection: "restart-check 1` reports would_lose_quorum"},
		{name: "highest pod is repaired first", pods: "old old old-down", unsafe: []int32{0, 1}},
		{name: "highest pod is behind", pods: "old old old", behind: []int32{2}, unsafe: []int32{0, 1}, checked: []int32{2}},
		{name: "highest and lowest pods down", pods: "old-down old old-down", unsafe: []int32{1}, checked: []int32{1}, rejection: "stop bus-1"},
		{name: "nothing rolls", pods: "new-down new new", unsafe: []int32{1, 2}},
		{name: "only the broken pod rolls", pods: "old-down new new", unsafe: []int32{1, 2}},
		{name: "rollback of a stuck rollout", pods: "new new old-down", unsafe: []int32{0, 1}},
		{name: "all down", pods: "old-down old-down old-down"},
		{name: "single node", pods: "old", unsafe: []int32{0}},
		{name: "end of maintenance", pods: "old-idle old-idle old-idle", unsafe: []int32{0, 1, 2}},
		{name: "start of maintenance", pods: "old-down old old", wanted: maintenance, unsafe: []int32{1, 2}},
		{name: "OnDelete", pods: "old-down old old", wanted: strategy(`"type": "OnDelete"`), unsafe: []int32{1, 2}},
		{name: "partition", pods: "old old old", wanted: strategy(`"rollingUpdate": {"partition": 2}`), checked: []int32{2}},
		{name: "scale-up", pods: "old old old", wanted: []string{`"replicas": 3`, `"replicas": 4`}, checked: []int32{2, 1, 0}},
		{name: "scale-down", pods: "old old old old-down", wanted: []string{`"replicas": 4`, `"replicas": 3`}, checked: []int32{2, 1, 0}},
	} {
		replicas := len(strings.Fields(c.pods))
		var checked []int32
		u := newUpgrade(statefulSet(t, replicas, c.wanted...), statefulSet(t, replicas), pods(t, c.pods))
		err := u.CheckRollout(func(node int32) (*health.Restart, error) {
			checked = append(checked, node)
			return &health.Restart{SafeToStop: !slices.Contains(c.unsafe, node), CaughtUp: !slices.Contains(c.behind, node),
				Findings: []health.Finding{{Check: "would_lose_quorum"}}}, nil
		})
		if !slices.Equal(checked, c.checked) || !rejects(err, c.rejection) {
			t.Errorf("%s: checked %v, want %v; error %v, want %q", c.name, checked, c.checked, err, c.rejection)
		}
	}
}

// rejects reports whether err contains the text, or is nil for an empty one.
func rejects(err error, text string) bool {
	if text == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), text)
}

func TestRolloutIsRejectedIfTheClusterDoesNotRespond(t *testing.T) {
	u := newUpgrade(statefulSet(t, 3), statefulSet(t, 3), pods(t, "old old old"))
	if err := u.CheckRollout(func(int32) (*health.Restart, error) { return nil, errors.New("timeout") }); !rejects(err, "skipChecks={health}") {
		t.Error(err)
	}
}

func TestOrphanedPodsAreADeployedCluster(t *testing.T) {
	if size, err := newUpgrade(statefulSet(t, 3), nil, pods(t, "old old old old")).Deployed.Size(); err != nil || size.Nodes != 4 {
		t.Errorf("size %v: %v", size, err)
	}
	if u := newUpgrade(statefulSet(t, 3), nil, pods(t, "old-terminating")); u.Deployed != nil {
		t.Error("an uninstalled release counts as deployed")
	}
}

func TestChangesThatCannotRoll(t *testing.T) {
	tls := []string{"CLIENTS:PLAINTEXT", "CLIENTS:SSL"}
	for _, c := range []struct {
		name, pods       string
		deployed, wanted []string
		rejection        string
	}{
		{name: "protocol", pods: "old old old", wanted: tls, rejection: "from PLAINTEXT to SSL"},
		{name: "rollback of a forced protocol", pods: "new new old-down", deployed: tls},
		{name: "protocol at the start of maintenance", pods: "old old old", wanted: slices.Concat(tls, maintenance)},
		{name: "protocol at the end of maintenance", pods: "old-idle old-idle old-idle", wanted: tls},
		{name: "TLS on a single node", pods: "old", wanted: tls},
		{name: "SASL on a single node", pods: "old", wanted: []string{"CLIENTS:PLAINTEXT", "CLIENTS:SASL_SSL"}, rejection: "user add"},
		{name: "another listener", pods: "old old old", wanted: []string{"CLIENTS:PLAINTEXT", "APPS:SSL,CLIENTS:PLAINTEXT"}},
		{name: "cluster secret", pods: "old old old", wanted: []string{"generated", "mine"}, rejection: "clusterSecret.secretName"},
		{name: "another log directory", pods: "old", wanted: []string{"/data/a", "/data/b"}, rejection: "without their data in /data/a"},
		{name: "an added log directory", pods: "old", wanted: []string{"/data/a", "/data/b, /data/a/"}},
		{name: "repair of a log directory", pods: "old-down", wanted: []string{"/data/a", "/data/b"}},
		{name: "size", pods: "old", wanted: []string{"1Gi", "1G"}, rejection: "--cascade=orphan"},
		{name: "same size in mebibytes", pods: "old", wanted: []string{"1Gi", "1024Mi"}},
		{name: "same size as a number", pods: "old", wanted: []string{`"1Gi"`, "1073741824"}},
		{name: "same size as a fraction", pods: "old", deployed: []string{"1Gi", "1181116006400m"}, wanted: []string{"1Gi", "1.1Gi"}},
		{name: "claim labels", pods: "old", wanted: []string{`"name": "data"`, `"labels": {"a": "b"}`}, rejection: "immutable"},
	} {
		replicas := len(strings.Fields(c.pods))
		u := newUpgrade(statefulSet(t, replicas, c.wanted...), statefulSet(t, replicas, c.deployed...), pods(t, c.pods))
		if err := errors.Join(u.CheckPeers(), u.CheckStorage(), u.CheckLogDirs()); !rejects(err, c.rejection) {
			t.Errorf("%s: error %v, want %q", c.name, err, c.rejection)
		}
	}
}
