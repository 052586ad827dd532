package main

import (
	"strings"
	"testing"
)

func TestVerifyFailsOnEmptyStore(t *testing.T) {
	if code, out, _ := call(t, "", "backup", "verify", "file://"+t.TempDir()); code != exitFailed || !strings.Contains(out, "check the URL") {
		t.Errorf("exit code %d: %s", code, out)
	}
}
