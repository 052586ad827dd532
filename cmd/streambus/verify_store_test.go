package main

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestVerifyFailsOnEmptyStore(t *testing.T) {
	if code, out, _ := call(t, "", "backup", "verify", "file://"+t.TempDir()); code != exitFailed || !strings.Contains(out, "check the URL") {
		t.Errorf("exit code %d: %s", code, out)
	}
}

func TestBackupVerifyFailsWithoutABackup(t *testing.T) {
	store := "file://" + t.TempDir()
	broker(t, "", "remote.log.storage.system.enable=true", "remote.log.storage.url="+store)
	testwait.Until(t, "the cluster's timeline in the store", func() bool {
		code, _, _ := call(t, "", "verify", store)
		return code == 0
	})
	if code, out, _ := call(t, "", "backup", "verify", store); code != exitFailed || !strings.Contains(out, "backup.enable=true") {
		t.Errorf("exit code %d: %s", code, out)
	}
}

func TestVerifyPromisesNoRestoreBesideProblems(t *testing.T) {
	for _, problems := range [][]string{nil, {"a chunk is missing"}} {
		var out strings.Builder
		v := verifiedStore{Problems: problems, Newest: make([]backup.NewestPoint, 1)}
		if err := v.WriteTable(&out); err != nil || strings.Contains(out.String(), "restorable") != (problems == nil) {
			t.Errorf("got %s, %v", &out, err)
		}
	}
}
