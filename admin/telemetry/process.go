package telemetry

import (
	"os"
	"runtime/metrics"
	"strconv"
	"strings"
)

// runtimeValue reads one of Go's own metrics.
func runtimeValue(name string) float64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	switch sample[0].Value.Kind() {
	case metrics.KindUint64:
		return float64(sample[0].Value.Uint64())
	case metrics.KindFloat64:
		return sample[0].Value.Float64()
	}
	return 0
}

// procValue reads a number from a file of Linux's /proc, where lines are names with a colon and a value. ok is false on other systems.
func procValue(file, name string) (v float64, ok bool) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(text)) {
		value, found := strings.CutPrefix(line, name+":")
		fields := strings.Fields(value)
		if !found || len(fields) == 0 {
			continue
		}
		v, err = strconv.ParseFloat(fields[0], 64)
		if len(fields) > 1 && fields[1] == "kB" {
			v *= 1024
		}
		return v, err == nil
	}
	return 0, false
}

// memoryLimit is how large the heap can become: the limit that Go was given, or the memory of the machine.
func memoryLimit() (float64, bool) {
	if limit := runtimeValue("/gc/gomemlimit:bytes"); limit > 0 && limit < 1<<62 {
		return limit, true
	}
	return procValue("/proc/meminfo", "MemTotal")
}
