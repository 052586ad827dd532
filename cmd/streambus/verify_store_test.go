package main

import (
	"strings"
	"testing"
	"time"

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

func TestRestorePointInTheFutureIsAProblem(t *testing.T) {
	for lead, want := range map[time.Duration]string{-time.Hour: " ago", 2 * time.Second: "0s ago", time.Hour: " in the future"} {
		at := time.Now().Add(lead)
		age := describeAge(at)
		problems := futurePoints([]backup.NewestPoint{{At: at}})
		if !strings.HasSuffix(age, want) || strings.Contains(age, "-") || (len(problems) > 0) != (lead == time.Hour) {
			t.Errorf("%v ahead: %s, with the problems %q", lead, age, problems)
		}
	}
}
