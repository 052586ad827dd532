package broker

import "testing"

// BenchmarkTracingThatIsOff is what each request pays for it.
func BenchmarkTracingThatIsOff(b *testing.B) {
	share := tracedShare(0)
	for number := int64(0); b.Loop(); number++ {
		if chosen(share, number) {
			b.Fatal("a request is traced")
		}
	}
}
