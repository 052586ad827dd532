package broker

import "testing"

func TestPartitionsThatGaveDataGoToTheEnd(t *testing.T) {
	s := newFetchSession(false, false)
	key := func(n int32) partitionKey { return partitionKey{name: "t", partition: n} }
	for n := range int32(4) {
		s.put(key(n))
	}
	order := func() (ns []int32) {
		for p := s.first; p != nil; p = p.next {
			ns = append(ns, p.key.partition)
		}
		return ns
	}
	same := func(want ...int32) {
		t.Helper()
		got := order()
		if len(got) != len(want) || len(s.partitions) != len(want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("got %v, want %v", got, want)
			}
		}
	}
	s.moveToEnd(s.partitions[key(0)])
	same(1, 2, 3, 0)
	s.moveToEnd(s.partitions[key(2)])
	s.moveToEnd(s.partitions[key(2)])
	same(1, 3, 0, 2)
	s.remove(key(0))
	s.remove(key(9))
	same(1, 3, 2)
	s.remove(key(2))
	s.remove(key(1))
	s.remove(key(3))
	same()
	s.put(key(5))
	same(5)
}
