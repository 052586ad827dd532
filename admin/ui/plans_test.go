package ui

import "testing"

func TestUserEvictsOnlyOwnPlans(t *testing.T) {
	var p plans
	other := p.new("alice")
	oldest := p.new("bob")
	for range maxPlans {
		p.new("bob")
	}
	if p.use(oldest) {
		t.Error("bob's oldest plan is still open")
	}
	if !p.use(other) {
		t.Error("alice's plan was evicted")
	}
}
