package config

import "testing"

func TestCanonicalHasOneSpelling(t *testing.T) {
	for _, c := range [][3]string{
		{"remote.storage.enable", "True", "true"},
		{DisklessKey, "\x01tRUE ", "true"},
		{"min.insync.replicas", " +02", "2"},
		{"cleanup.policy", "compact , compact", "compact"},
		{"log.flush.policy", "adaptive ", "adaptive"},
		{"share.renew.acknowledge.enable", "False", "false"},
		{"retention.ms", "soon", "soon"},
		{"unknown", " A", " A"},
	} {
		if got := Canonical(map[string]string{c[0]: c[1]}, c[0]); got != c[2] {
			t.Errorf("%s=%q: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
	const renew = "share.renew.acknowledge.enable"
	if got := GroupText(map[string]string{renew: "False"}, renew); got != "false" {
		t.Errorf("a group has %q", got)
	}
}
