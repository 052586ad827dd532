package diskspace

import "testing"

func TestClassesStopAtTheirFloors(t *testing.T) {
	for class, mebibytes := range map[Class]int64{
		Cache: 7168, Spare: 2048, Background: 1024, Producer: 1024, Cleaner: 640, Coordinator: 512, Reclaim: 128, Essential: 4,
	} {
		s := State{Free: mebibytes << 20, Total: 100 << 30, Reserve: 1 << 30}
		if !s.Admits(class, 0) || s.Admits(class, 1) {
			t.Errorf("class %d stops at %d bytes, want %d MiB", class, s.Floor(class), mebibytes)
		}
		if s.Low() == (class == Cache) {
			t.Errorf("at the floor of class %d, low is %v", class, s.Low())
		}
		s.OutOfSpace = true
		if got := s.Admits(class, 0); got != (mebibytes <= 512) {
			t.Errorf("class %d is admitted while the ballast is in use: %v", class, got)
		}
	}
	if s := (State{Total: 100 << 30, ballast: 12 << 20}); !s.Admits(Essential, 1) || s.Admits(Producer, 1) {
		t.Error("the ballast must count as free space for the metadata, and not for producers")
	}
}
