package diagnosis

import "testing"

func TestPositionNamesOnlyTheMemberThatOwnsIt(t *testing.T) {
	for want, p := range map[string]Position{
		`jobs:0 at offset 0, client "app" on host`: {Topic: "jobs", ClientID: "app", Host: "host"},
		"jobs:0 at offset 0":                       {Topic: "jobs", ClientID: "app", Host: "host", Shared: true},
		"jobs:0 at offset 0, no member":            {Topic: "jobs", Shared: true},
	} {
		if got := p.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
