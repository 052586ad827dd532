package node

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/partition"
)

func TestBudgetSizesTheFetchSessionCache(t *testing.T) {
	t.Parallel()
	const slots = "max.incremental.fetch.session.cache.slots"
	for settings, want := range map[string]int{
		"node.memory.bytes=134217728":                     1000,
		"node.memory.bytes=1073741824":                    4096,
		"node.memory.bytes=68719476736":                   32768,
		"node.memory.bytes=1073741824 " + slots + "=1000": 1000,
	} {
		c, _, err := config.Load(config.Sources{Set: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := readBudget(c); err != nil || c.Int(slots) != want {
			t.Errorf("%s: got %d, error %v", settings, c.Int(slots), err)
		}
	}
}

func TestBudgetSizesTheCleaner(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]int64{
		"node.memory.bytes=536870912":                                          64 << 20,
		"node.memory.bytes=536870912 log.dirs=a,b":                             32 << 20,
		"node.memory.bytes=8589934592":                                         128 << 20,
		"node.memory.bytes=536870912 log.cleaner.dedupe.buffer.size=100000000": 100_000_000,
		"node.memory.bytes=512":                                                0, // rejected
	} {
		c, _, err := config.Load(config.Sources{Set: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		b, err := readBudget(c)
		if (err != nil) != (want == 0) || err == nil && b.cleanerBytes(c) != want {
			t.Errorf("%s: got %d, error %v", settings, b.cleanerBytes(c), err)
		}
	}
}

func TestFlushSchedulerIntervalOnlyShortensTheInterval(t *testing.T) {
	for settings, want := range map[string]time.Duration{
		"":                                     0,
		"log.flush.scheduler.interval.ms=20":   20 * time.Millisecond,
		"log.flush.scheduler.interval.ms=3000": 0,
		"log.flush.scheduler.interval.ms=20 log.flush.interval.ms=1000": time.Second,
	} {
		cfg, _, err := config.Load(config.Sources{Set: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		if got := partition.FlushInterval(cfg); got != want {
			t.Errorf("%q: the interval is %v, want %v", settings, got, want)
		}
	}
}

func TestProductionChecksBudget(t *testing.T) {
	for _, c := range []struct {
		memory      resources.Memory
		files, want int
	}{{512 << 20, 16384, 0}, {511 << 20, 16383, 1}, {2 << 30, 1024, 1}} {
		b := budget{memory: c.memory, system: resources.Limits{Cgroup: 1 << 30, Machine: 8 << 30}, descriptors: resources.Descriptors{Limit: c.files}}
		result := production.NewNode("")
		b.checkProduction(result)
		if len(result.Findings[production.Memory]) != c.want || len(result.Findings[production.OpenFiles]) != c.want {
			t.Errorf("%+v: %v", c, result.Findings)
		}
	}
}
