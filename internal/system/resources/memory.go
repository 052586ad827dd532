// Package resources divides a node's memory, file descriptors and processors among its components. docs/sizing.md describes the result
// for operators. Package node derives the budget at startup and passes the shares on; each component enforces its own share. Start with
// memory.go, then descriptors.go and cpu.go. semaphore.go divides a number of slots among principals or hosts, and collector.go paces the
// garbage collector.
package resources

import (
	"cmp"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Memory is a node's memory budget in bytes. Its methods return the components' shares. Each share is a limit, not a reservation.
// README.md lists them, and a test in package broker compares their sum with docs/sizing.md.
type Memory int64

const (
	// MinMemory is the smallest budget.
	MinMemory Memory = 64 << 20
	// DefaultMemory is the budget if the system reports no size.
	DefaultMemory Memory = 2 << 30
)

// Requests is the share of requests that are being read or handled.
func (m Memory) Requests() int64 { return min(int64(m)/8, 256<<20) }

// QueuedRequests is the effective value of queued.max.request.bytes: the configured one if it is positive, or else Requests.
func (m Memory) QueuedRequests(configured int64) int64 {
	if configured > 0 {
		return configured
	}
	return m.Requests()
}

// RequestCost is the most memory that decoding and handling one request may take.
func (m Memory) RequestCost() int64 { return max(int64(m)/8, 32<<20) }

// Handlers is the share of large decoded requests, for each of the broker's request classes.
func (m Memory) Handlers() int64 { return int64(m) / 16 }

// ClientState is the limit for each kind of state that clients make a node keep. A node that is sized as documented stays below it.
func (m Memory) ClientState() int64 { return max(int64(m)/4, 32<<20) }

// ClientResponses is the share of unsent responses to clients.
func (m Memory) ClientResponses() int64 { return int64(m) / 8 }

// ReplicaResponses is the share of unsent responses to followers.
func (m Memory) ReplicaResponses() int64 { return int64(m) / 32 }

// ClientList is the share of what `streambus client` shows beyond the basics of each connection: further topics, and clients that have left.
func (m Memory) ClientList() int64 { return min(int64(m)/64, 32<<20) }

// Cleaner is the share of the log cleaner's key maps in all log directories.
func (m Memory) Cleaner() int64 { return int64(m) / 8 }

// IndexCache is the share of the index's block cache in each of dirs log directories.
func (m Memory) IndexCache(dirs int64) int64 { return max(min(int64(m)/128, 256<<20)/dirs, 4<<20) }

// CopyBuffer is the buffer of one job of reclamation or sorting, on a node with dirs log directories.
func (m Memory) CopyBuffer(dirs int64) int64 { return min(max(int64(m)/16/dirs, 2<<20), 32<<20) }

// CopyJobs is how many of those jobs each directory may run. Several take at most half of the processors, and their buffers
// 1/32 of the budget. Eight jobs keep up with the most that one directory can write.
func (m Memory) CopyJobs(processors int, dirs int64) int {
	return int(max(min(int64(processors)/2/dirs, int64(m)/32/dirs/m.CopyBuffer(dirs), 8), 1))
}

// UnsealedBytes is how far the index of each directory may lag behind synced appends, given the default for a small machine.
// More processors append faster, while sealing a file takes as long. It is at most 1 GiB, because a recovery replays these bytes
// on one thread, and an eighth of the budget, because their index entries are in memory.
func (m Memory) UnsealedBytes(processors int, dirs, smallest int64) int64 {
	return max(min(int64(processors)*(32<<20)/dirs, int64(m)/8/dirs, 1<<30), smallest)
}

// RecentData is the share of recent WAL data in all log directories. It is outside the Go heap.
func (m Memory) RecentData() int64 { return int64(m) / 8 }

// TierCache is the share of cached indexes of tiered data.
func (m Memory) TierCache() int64 { return min(int64(m)/32, 64<<20) }

// TierChunks is the share of downloaded tiered records.
func (m Memory) TierChunks() int64 { return min(int64(m)/16, 128<<20) }

// Backup is the share of the chunks that a backup is uploading.
func (m Memory) Backup() int64 { return min(max(int64(m)/8, 16<<20), 256<<20) }

// Iceberg is the share of translating records and merging data files.
func (m Memory) Iceberg() int64 { return max(int64(m)/8, 16<<20) }

// Diskless is the share of the uploads, downloads and cached objects of diskless topics.
func (m Memory) Diskless() int64 { return min(max(int64(m)/8, 16<<20), 1<<30) }

// KeyOrder is the share of the keys that ordered share groups have read ahead.
func (m Memory) KeyOrder() int64 { return int64(m) / 16 }

// Connections is the maximum number of client connections. An idle one takes 12 to 30 KiB.
func (m Memory) Connections() int { return int(m / (64 << 10)) }

// FetchSessions is the default number of fetch session slots: one for every four connections, and at least Kafka's default.
func (m Memory) FetchSessions() int { return min(max(m.Connections()/4, 1000), 32768) }

// RuntimeLimit is the Go runtime's soft memory limit. The runtime does not count the program's code.
func (m Memory) RuntimeLimit() int64 { return int64(m) - int64(m)/10 }

// Limits are the memory limits of a process in bytes. Zero means none or unknown.
type Limits struct {
	Runtime int64 // GOMEMLIMIT
	Cgroup  int64
	Machine int64
}

// SystemLimits returns the limits of this process.
func SystemLimits() Limits {
	l := Limits{Cgroup: cgroupLimit(os.DirFS("/")), Machine: machineMemory()}
	if l.Machine > 0 && l.Cgroup >= l.Machine { // cgroup v1 reports "unlimited" as a huge number
		l.Cgroup = 0
	}
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		l.Runtime = limit
	}
	return l
}

// Budget derives a budget and names its source. It leaves room for the page cache and socket buffers, which a cgroup also counts.
func (l Limits) Budget() (budget Memory, source string) {
	switch {
	case l.Runtime > 0 && (l.Cgroup == 0 || l.Runtime <= l.Cgroup):
		return max(Memory(l.Runtime), MinMemory), "GOMEMLIMIT"
	case l.Cgroup > 0:
		return max(Memory(l.Cgroup/4*3), MinMemory), "cgroup"
	case l.Machine > 0:
		return max(Memory(l.Machine/2), MinMemory), "machine"
	}
	return DefaultMemory, "default"
}

// CommandTransfers is the memory for the objects that a command such as a restore is transferring. Garbage can double it.
func CommandTransfers() int64 { return commandTransfers() }

var commandTransfers = sync.OnceValue(func() int64 {
	budget, _ := SystemLimits().Budget()
	return min(int64(budget)/4, 2<<30)
})

// PageCache returns the memory that a budget leaves to the page cache, or 0 if that is unknown. It assumes at least a quarter of the
// memory: a node with a larger budget rarely uses all of it.
func (l Limits) PageCache(budget Memory) int64 {
	available := cmp.Or(l.Cgroup, l.Machine)
	return max(available-int64(budget), available/4)
}

// FreePageCache returns the memory that the page cache can use now, or 0 if that is unknown. The budget is only a limit, so that is usually
// much more than PageCache. An eighth is left for the kernel, sockets and the program's code.
func (l Limits) FreePageCache() int64 { return l.freePageCache(os.DirFS("/")) }

func (l Limits) freePageCache(root fs.FS) int64 {
	free := readKiB(root, "proc/meminfo", "MemAvailable:") / 8 * 7
	if l.Cgroup == 0 {
		return free
	}
	used := readKiB(root, "proc/self/status", "RssAnon:")
	if used == 0 {
		return 0
	}
	return max(min(free, l.Cgroup/8*7-used), 0)
}

// readKiB returns a field of a file in /proc in bytes, or 0.
func readKiB(root fs.FS, name, field string) int64 {
	data, _ := fs.ReadFile(root, name)
	_, text, _ := strings.Cut(string(data), field)
	text, _, _ = strings.Cut(text, "kB")
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n << 10
}

// cgroupLimit returns the lowest memory limit of the process's cgroup and its ancestors, or 0. Missing directories are skipped: a
// container without a cgroup namespace sees the host's path in /proc, but has its own cgroup mounted at the root. Its ancestors are
// then hidden, but cgroup v1 reports their limit in memory.stat. ECS sets a task's limit there.
func cgroupLimit(root fs.FS) (lowest int64) {
	membership, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(membership)) {
		_, entry, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(entry, ":")
		mount := "sys/fs/cgroup"
		files := []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(controllers, ","), "memory") { // v1
			mount = "sys/fs/cgroup/memory"
			files = []string{"memory.limit_in_bytes", "memory.stat"}
		} else if controllers != "" {
			continue
		}
		for dir := path.Join("/", group); ; dir = path.Dir(dir) {
			for _, name := range files {
				if n := readLimit(root, path.Join(mount, dir, name)); n > 0 && (lowest == 0 || n < lowest) {
					lowest = n
				}
			}
			if dir == "/" {
				break
			}
		}
	}
	return lowest
}

// readLimit returns 0 if the file is missing or contains "max". Of memory.stat, it reads hierarchical_memory_limit.
func readLimit(root fs.FS, name string) int64 {
	data, _ := fs.ReadFile(root, name)
	text := string(data)
	if path.Base(name) == "memory.stat" {
		_, text, _ = strings.Cut(text, "hierarchical_memory_limit ")
	}
	text, _, _ = strings.Cut(text, "\n")
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
