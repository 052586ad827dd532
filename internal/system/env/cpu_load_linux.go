package env

import (
	"fmt"
	"io"
	"os"
)

// machineTicks returns the busy and total time of all processors, or zeros if they are unknown.
func machineTicks() (busy, total uint64) {
	f, err := os.Open("/proc/stat")
	if err != nil {
		return 0, 0
	}
	defer f.Close()
	line := make([]byte, 256)
	n, _ := io.ReadFull(f, line)
	var user, nice, system, idle, ioWait, irq, softIRQ uint64
	if _, err := fmt.Sscanf(string(line[:n]), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ); err != nil {
		return 0, 0
	}
	busy = user + nice + system + irq + softIRQ
	return busy, busy + idle + ioWait
}
