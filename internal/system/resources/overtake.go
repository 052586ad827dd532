package resources

import "math/bits"

// Overtaking returns how much of an allowance may be in use for a request of the given size to overtake the requests that wait.
//
// A request of less than 512 B may use all of it. Each doubling of the size takes a fourteenth away, so that one of 4 MiB never overtakes. A
// flood therefore stops at its own part, and always leaves room for requests that are at most half as large. This needs no state per
// client, and holds for any number of connections and principals.
func Overtaking(allowance, requestBytes int64) int64 {
	const steps = 14
	return allowance / steps * int64(max(steps-bits.Len64(uint64(requestBytes)>>9), 0))
}
