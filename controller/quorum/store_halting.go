package quorum

import "github.com/hashicorp/raft"

// haltingStore is the store as the Raft library sees it. The library panics on some errors of a store and ignores others, so its
// goroutines halt here instead, without a lock of the store or of Pebble. Code that waits for them also waits for fatal.done.
type haltingStore struct {
	*store
	fatal *fatal
}

func (s haltingStore) halt(err error) error {
	if err != nil && s.fatal.failed() {
		select {}
	}
	return err
}

func (s haltingStore) GetLog(i uint64, l *raft.Log) error { return s.halt(s.store.GetLog(i, l)) }
func (s haltingStore) StoreLog(l *raft.Log) error         { return s.halt(s.store.StoreLog(l)) }
func (s haltingStore) StoreLogs(logs []*raft.Log) error   { return s.halt(s.store.StoreLogs(logs)) }
func (s haltingStore) DeleteRange(low, high uint64) error {
	return s.halt(s.store.DeleteRange(low, high))
}
func (s haltingStore) Set(key, value []byte) error          { return s.halt(s.store.Set(key, value)) }
func (s haltingStore) SetUint64(key []byte, v uint64) error { return s.halt(s.store.SetUint64(key, v)) }

func (s haltingStore) Get(key []byte) ([]byte, error) {
	v, err := s.store.Get(key)
	return v, s.halt(err)
}

func (s haltingStore) GetUint64(key []byte) (uint64, error) {
	v, err := s.store.GetUint64(key)
	return v, s.halt(err)
}
