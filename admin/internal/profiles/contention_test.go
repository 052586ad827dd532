package profiles

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	"github.com/streambus/streambus/internal/system/env"
)

func TestContentionIsSampledOnRequest(t *testing.T) {
	var mu sync.Mutex
	var contenders sync.WaitGroup
	t.Cleanup(contenders.Wait)
	for range 2 {
		contenders.Go(func() {
			for t.Context().Err() == nil {
				mu.Lock()
				env.Sleep(t.Context(), env.System().Clock, time.Millisecond)
				mu.Unlock()
			}
		})
	}
	before := runtime.SetMutexProfileFraction(-1)
	for name, function := range map[string]string{"mutex": "(*Mutex).Unlock", "block": "(*Mutex).Lock"} {
		for deadline := time.Now().Add(time.Minute); ; {
			p, err := profile.Parse(get(name + "?seconds=0.05").Body)
			if err != nil || time.Now().After(deadline) {
				t.Fatalf("no %s in the %s profile: %v", function, name, err)
			}
			if strings.Contains(p.String(), function) {
				break
			}
		}
	}
	if after := runtime.SetMutexProfileFraction(-1); after != before {
		t.Errorf("mutex profile fraction %d after the request, want %d", after, before)
	}
}
