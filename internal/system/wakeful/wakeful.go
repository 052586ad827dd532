// Package wakeful re-executes a program so that the Go runtime's monitor thread (sysmon) never enters deep sleep. Servers and benchmarks call
// it at the start of main. It does not change a program's behaviour.
//
// sysmon sleeps when the process is idle. The next system call wakes it, and it then polls every 20 µs for a millisecond. At a thousand
// isolated requests per second, that is half of a broker's CPU and a fifth of its latency. Only the schedtrace setting, which is read once at
// startup, prevents the sleep. sysmon then polls every 10 ms, and more often only while system calls block.
//
// The side effect is a trace line every 2^31 ms of uptime: a machine that has been up for 25 days prints one line beginning with SCHED to
// standard error at startup, and another every 25 days.
package wakeful

import "strings"

// setting is what the runtime has to find in the variable GODEBUG.
const setting = "schedtrace=2147483647"

// wakeful adds the setting to a value of GODEBUG. A value that has one already stays as it is, and done is set.
func wakeful(debug string) (value string, done bool) {
	for s := range strings.SplitSeq(debug, ",") {
		if strings.HasPrefix(s, "schedtrace=") {
			return debug, true
		}
	}
	if debug == "" {
		return setting, false
	}
	return debug + "," + setting, false
}
