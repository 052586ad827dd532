//go:build kubernetes

package kubernetes

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The steps in this file are those of docs/kubernetes-operations.md.

// The object store is a directory on a volume that all pods share.
const (
	storeURL   = "file:///store"
	storeClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: store}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
`
	backupValues = `
objectStore: {url: "` + storeURL + `"}
backup: {enabled: true, omitCredentials: true}
extraVolumes: [{name: store, persistentVolumeClaim: {claimName: store}}]
extraVolumeMounts: [{name: store, mountPath: /store, subPath: backup}]
`
)

func TestLostQuorumAndRestore(t *testing.T) {
	withAndWithoutOperator(t, func(r *release, operator bool) {
		r.apply(storeClaim)
		r.install(backupValues + operatorValues(operator))
		s := startScenario(r, operator)
		s.safeStep("install with backups", nil, func() {})
		s.step("lost quorum", s.recoverLostQuorum)
		s.wantNodes(3)
		s.step("restore", s.restoreCluster)
		s.wantNodes(3)
		s.load.verify()
	})
}

// setMaintenance starts or ends maintenance, and waits until all pods are ready.
func (r *release) setMaintenance(enabled bool) {
	r.t.Helper()
	r.must(r.tryUpgrade(fmt.Sprintf("maintenance: {enabled: %v}", enabled)))
	// kubectl can wait for ever if a pod is replaced before it starts to watch. The old pods are outdated, so awaitRollout waits for them.
	r.kubectl("delete", "pod", "--wait=false", "--selector", "app.kubernetes.io/instance=streambus,"+nodeSelector)
	r.awaitRollout()
}

// offline runs a command with a node's identity, and returns its standard output and error.
func (r *release) offline(pod string, args ...string) string {
	r.t.Helper()
	return r.kubectl("exec", pod, "--", "sh", "-c",
		"sh /etc/streambus/start.sh streambus "+strings.Join(args, " ")+" --config /etc/streambus/server.properties 2>&1")
}

// The survivor is in all ISRs when the others fail, so it has every acknowledged record. The load continues throughout.
func (s *scenario) recoverLostQuorum() {
	s.replaceVolumes("streambus-1", "streambus-2")
	s.setMaintenance(true)
	s.offline("streambus-0", "cluster", "recover", "--yes")
	s.setMaintenance(false)
	s.cli("partition", "elect", "--all", "--type", "unclean")
	s.cli("cluster", "balance")
	s.cli("txn", "find-hanging")
}

// A backup lags by some seconds, so the load pauses until a restore point covers all its records.
func (s *scenario) restoreCluster() {
	s.load.pause()
	s.awaitRestorePoint(time.Now())
	s.must(execute("", "helm", "uninstall", "streambus", "--namespace", s.namespace))
	s.kubectl("delete", "pvc", "data-streambus-0", "data-streambus-1", "data-streambus-2")
	s.install("maintenance: {enabled: true}")
	point := s.find(`restore every node with (.*)`, s.offline("streambus-0", "backup", "restore", storeURL))
	for _, pod := range voters[1:] {
		s.offline(pod, "backup", "restore", storeURL, point)
	}
	s.setMaintenance(false)
	s.load.resume()
}

func (r *release) awaitRestorePoint(after time.Time) {
	r.t.Helper()
	eventually(r.t, "a restore point", func() error {
		out, err := r.tryKubectl("exec", "streambus-0", "--", "streambus", "backup", "verify", storeURL)
		if err != nil {
			return err
		}
		newest, err := time.Parse(time.RFC3339, r.find(`restorable up to (\S+)`, out))
		if err == nil && !newest.After(after) {
			err = fmt.Errorf("the newest is at %v", newest)
		}
		return err
	})
}

// find returns the first group of a pattern in a command's output.
func (r *release) find(pattern, output string) string {
	r.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		r.t.Fatalf("%q is not in:\n%s", pattern, output)
	}
	return match[1]
}
