package resources

import (
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestCgroupLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		membership string
		files      map[string]string
		want       int64
	}{
		"v2 container":    {"0::/\n", map[string]string{"memory.max": "500\n", "memory.high": "max\n"}, 500},
		"v2 unlimited":    {"0::/a\n", map[string]string{"a/memory.max": "max\n"}, 0},
		"v2 lower parent": {"0::/a/b:c\n", map[string]string{"a/memory.max": "300", "a/b:c/memory.max": "500"}, 300},
		"v2 high":         {"0::/a\n", map[string]string{"a/memory.max": "500", "a/memory.high": "400"}, 400},
		"v1 host path":    {"5:cpu:/x\n4:memory:/docker/1\n0::/\n", map[string]string{"memory/memory.limit_in_bytes": "700"}, 700},
		"v1 hidden parent": {"4:memory:/ecs/task/1\n", map[string]string{
			"memory/memory.limit_in_bytes": "9223372036854771712\n",
			"memory/memory.stat":           "cache 1\nhierarchical_memory_limit 600\nhierarchical_memsw_limit 900\n",
		}, 600},
		"other controller": {"5:cpu:/x\n", map[string]string{"x/memory.max": "1"}, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.membership)}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupLimit(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestBudgetSources(t *testing.T) {
	t.Parallel()
	const gib = 1 << 30
	for limits, want := range map[Limits]Memory{
		{}:                                   DefaultMemory,
		{Machine: 16 * gib}:                  8 * gib,
		{Machine: 16 * gib, Cgroup: 4 * gib}: 3 * gib,
		{Cgroup: 4 * gib, Runtime: gib}:      gib,
		{Cgroup: 4 * gib, Runtime: 5 * gib}:  3 * gib,
		{Cgroup: 1 << 20}:                    MinMemory,
	} {
		if got, source := limits.Budget(); got != want {
			t.Errorf("%+v: got %d from %s, want %d", limits, got, source, want)
		}
	}
}

func TestStorageKeepsDescriptors(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{MinDescriptors, 256, 1024, 65536, math.MaxInt32} {
		for _, dirs := range []int{1, 3, 24} {
			d := DivideDescriptors(limit, dirs)
			ordered := int(d.Clients) > limit/3 && d.Clients < d.Admin && d.Admin < d.Cluster
			if !ordered || limit-int(d.Cluster) < min(limit/2, dirs*(directoryFiles+d.ReadFiles)) {
				t.Errorf("%d directories: %+v", dirs, d)
			}
		}
	}
}

func TestSocketsAboveTheCeilingAreClosed(t *testing.T) {
	t.Parallel()
	network := env.System().Net
	l, err := network.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var accepting sync.WaitGroup
	defer accepting.Wait()
	defer l.Close()
	accepting.Go(func() {
		rejected := 0
		if conn, err := Ceiling(1).Listener(l, func() { rejected++ }).Accept(); err == nil {
			conn.Close()
		}
		if rejected == 0 {
			t.Error("no connection was rejected")
		}
	})
	conn, err := Ceiling(math.MaxInt32).Dialer(network).Dial("tcp", l.Addr().String(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("read: %v", err)
	}
	if _, err := Ceiling(1).Dialer(network).Dial("tcp", l.Addr().String(), time.Minute); !errors.Is(err, ErrReserved) {
		t.Errorf("dial: %v", err)
	}
}

func TestSmallComputationDoesNotWaitForAFlood(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		one := newTurnstile(1)
		var order []int
		for _, bytes := range []int{100_000, 100_001, 100_002, 100_003, 500} {
			go one.run(bytes, func() {
				order = append(order, bytes)
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if want := []int{100_000, 100_001, 500, 100_002, 100_003}; !slices.Equal(order, want) {
			t.Errorf("order %v, want %v", order, want)
		}
	})
}

func TestComputeLimitsConcurrency(t *testing.T) {
	t.Parallel()
	var running atomic.Int32
	var all sync.WaitGroup
	for range 10 * int(processors.slots) {
		all.Go(func() {
			Compute(0, func() {
				defer running.Add(-1)
				if n := int(running.Add(1)); n > int(processors.slots) {
					t.Errorf("%d computations at once", n)
				}
				time.Sleep(time.Millisecond)
			})
		})
	}
	all.Wait()
}

func TestFreePageCache(t *testing.T) {
	t.Parallel()
	system := func(available, status string) fstest.MapFS {
		return fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemFree:  1 kB\nMemAvailable:   " + available + " kB\nCached: 2 kB\n")},
			"proc/self/status": {Data: []byte(status)},
		}
	}
	const status = "VmRSS:\t  150 kB\nRssAnon:\t  100 kB\nRssFile:\t  50 kB\n"
	for name, c := range map[string]struct {
		cgroupKiB, wantKiB int64
		root               fstest.MapFS
	}{
		"machine":             {0, 7000, system("8000", status)},
		"container":           {800, 600, system("8000", status)},
		"on a full machine":   {800, 70, system("80", status)},
		"full container":      {80, 0, system("8000", status)},
		"unknown process":     {800, 0, system("8000", "")},
		"no proc file system": {800, 0, nil},
	} {
		if got := (Limits{Cgroup: c.cgroupKiB << 10}).freePageCache(c.root); got != c.wantKiB<<10 {
			t.Errorf("%s: got %d KiB, want %d", name, got>>10, c.wantKiB)
		}
	}
}
