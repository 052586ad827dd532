package broker

import "testing"

// BenchmarkTracingThatIsOff measures the cost per request of disabled tracing.
func BenchmarkTracingThatIsOff(b *testing.B) {
	share := traceThreshold(0)
	for number := int64(0); b.Loop(); number++ {
		if isSampled(share, number) {
			b.Fatal("a request is traced")
		}
	}
}
