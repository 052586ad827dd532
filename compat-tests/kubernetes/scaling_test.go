//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"slices"
	"testing"
	"time"
)

// clusterDescription is the output of `cluster describe`.
type clusterDescription struct {
	Controller int
	Nodes      []nodeDescription
	Quorum     struct{ Members []struct{ Voter bool } }
}

type nodeDescription struct{ ID, Replicas int }

func (r *release) describe() (d clusterDescription) {
	r.t.Helper()
	eventually(r.t, "a description of the cluster", func() error {
		out, err := r.tryCLI("cluster", "describe", "--output", "json")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &d)
	})
	return d
}

// wantNodes checks that the cluster has three voters and exactly the given number of nodes, all with replicas.
func (r *release) wantNodes(count int) {
	r.t.Helper()
	d := r.describe()
	voting := 0
	for _, member := range d.Quorum.Members {
		if member.Voter {
			voting++
		}
	}
	hasEmptyNode := slices.ContainsFunc(d.Nodes, func(n nodeDescription) bool { return n.Replicas == 0 })
	if len(d.Nodes) != count || len(d.Quorum.Members) != count || voting != len(voters) || hasEmptyNode {
		r.t.Fatalf("expected %d nodes with replicas: %+v", count, d)
	}
}

const (
	oneBroker = "brokers: {replicas: 1}"
	noBrokers = "brokers: {replicas: 0}"
)

func TestScalingAndLostVolume(t *testing.T) {
	withAndWithoutOperator(t, func(r *release, operator bool) {
		r.install(operatorValues(operator))
		s := startScenario(r, operator)
		s.safeStep("install", nil, func() {})
		s.safeStep("scale up", nil, func() {
			s.upgrade(oneBroker)
			if !operator {
				s.cli("cluster", "balance")
			}
		})
		s.wantNodes(4)
		scaleDown := s.scaleDownAndKillOperator
		if !operator {
			s.safeStep("scale down without a drain", nil, func() { s.wantRejection(noBrokers, "drain") })
			scaleDown = s.scaleDownByHand
		}
		s.safeStep("scale down", []string{"streambus-3"}, scaleDown)
		s.kubectl("delete", "pvc", "data-streambus-3")
		s.wantNodes(3)
		s.safeStep("lost volume", []string{"streambus-1"}, func() { s.replaceVolumes("streambus-1") })
		s.wantNodes(3)
		s.load.verify()
	})
}

func (s *scenario) scaleDownByHand() {
	s.cli("cluster", "drain", "3")
	s.upgrade(noBrokers)
	s.cli("cluster", "remove", "3")
	s.cli("cluster", "undrain", "3")
}

// scaleDownAndKillOperator kills the operator as soon as it reports the drain, while the upgrade waits for it.
func (s *scenario) scaleDownAndKillOperator() {
	upgraded := make(chan error, 1)
	go func() {
		_, err := s.tryUpgrade(noBrokers)
		upgraded <- err
	}()
	for s.operatorCondition("Scaled").Status == "True" && len(upgraded) == 0 {
		time.Sleep(50 * time.Millisecond) // the drain is short
	}
	s.killOperator()
	s.t.Logf("killed the operator at %+v", s.operatorCondition("Scaled"))
	s.must("", <-upgraded)
}
