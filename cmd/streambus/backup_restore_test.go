package main

import "testing"

func TestRestoreNoticesAnotherStore(t *testing.T) {
	t.Parallel()
	for configured, want := range map[string]bool{"": false, "s3://copy/p/?region=x": false, "s3://copy/q": true, "s3://first/p": true} {
		if got := isOtherStore(configured, "s3://copy/p"); got != want {
			t.Errorf("%q: %v, want %v", configured, got, want)
		}
	}
}
