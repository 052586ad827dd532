package partition

// Packing: the leader compresses a producer's uncompressed batch once, before it is appended (kafkaproto/batch_pack.go). That saves
// the disk and the network of every replica, and costs each consumer's read a decompression and the use of sendfile. A batch stays as
// it is if packing would not pay:
//
//   - It is small.
//   - It, or one of the last packBackoff batches, has not shrunk by a quarter.
//   - Consumers have recently read the partition's bytes more than three times.
//
// A consumer's Read returns the stored batches, because a waiting fetch repeats its reads. The reader calls Finish once, when it
// responds. Until then, the size of the result is an estimate.

import (
	"cmp"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/validate"
)

const (
	minPackBytes = 2 << 10
	packBackoff  = 63
	// Each produced byte pays for maxHalfReads/2 consumed ones. The balance stays within maxReadBalance bytes, which limits how long
	// a replay or a pause of the consumers has an effect.
	maxHalfReads   = 7
	maxReadBalance = 8 << 20
	// wholeShare is the packingState.share of batches that have not shrunk.
	wholeShare = 1 << 10
)

// packingState is advice only, so concurrent updates may be lost.
type packingState struct {
	skip        atomic.Int32 // batches that are still to be left alone
	share       atomic.Int32 // the stored size of recent batches, in parts of wholeShare; 0: unknown
	readBalance atomic.Int32 // negative while there are too many readers
}

func (s *packingState) addToBalance(bytes int) int {
	balance := min(max(int(s.readBalance.Load())+bytes, -maxReadBalance), maxReadBalance)
	s.readBalance.Store(int32(balance))
	return balance
}

func (s *packingState) noteSizes(stored, original int) {
	s.share.Store(int32(max(wholeShare*stored/original, 1)))
}

// admits counts a produced batch, and reports whether to try packing it.
func (s *packingState) admits(bytes int) bool {
	if s.addToBalance(bytes*maxHalfReads/2) < 0 || bytes < minPackBytes || bytes > kafkaproto.MaxPackedBytes {
		return false
	}
	if s.skip.Load() > 0 {
		s.skip.Add(-1)
		return false
	}
	return true
}

// storedLimit returns how many stored bytes probably unpack to at most limit. It errs low, so that the reader's cursor stays useful.
func (s *packingState) storedLimit(limit int) int {
	share := int(s.share.Load())
	if share == 0 || share >= wholeShare {
		return limit
	}
	return min(limit, max(limit*share/wholeShare*31/32, minStoredLimit))
}

// minStoredLimit keeps one very compressible read from making the next ones tiny.
const minStoredLimit = 32 << 10

// expansion estimates by how much a read grows when it is unpacked.
func (s *packingState) expansion(read *log.Read) int {
	share := int(s.share.Load())
	if !read.MayBePacked || share == 0 || share >= wholeShare {
		return 0
	}
	return read.Bytes*wholeShare/share - read.Bytes
}

// permitsPacking excludes a topic with retention.bytes, which counts stored bytes. Packed, it would keep records that its mirror, or
// Apache Kafka after a rollback, deletes under the same limit.
func (t *topicSettings) permitsPacking() bool {
	return t.config.Packing && t.batches.KeepsCodec() && t.config.RetentionBytes < 0 && !t.log.Internal && !t.registryOwned
}

func canPack(image *controller.Image) bool {
	return image.Features()[controller.StreambusVersion] >= controller.PackingLevel
}

// pack returns the bytes to append in place of a producer's validated batches. If they are new, the append owns them, and has
// released the request's.
func (s *packingState) pack(pd *pendingAppend, data []byte) []byte {
	b, rest, err := kafkaproto.NextBatch(data)
	if err != nil || len(rest) > 0 || b.Codec() != kafkaproto.CodecNone || !s.admits(len(b)) {
		return data
	}
	buf := bufferpool.Get(len(b) * 3 / 4)
	var packed kafkaproto.Batch
	if len(b) >= validate.ExpensiveBytes {
		resources.Compute(len(b), func() { packed = kafkaproto.Pack(buf, b) })
	} else {
		packed = kafkaproto.Pack(buf, b)
	}
	if packed == nil {
		bufferpool.Put(buf)
		s.skip.Store(packBackoff)
		return data
	}
	s.noteSizes(len(packed), len(b))
	pd.releaseRecords()
	pd.records = packed
	pd.savedBytes = len(b) - len(packed)
	pd.packed = buf
	return packed
}

func (r *ReadRequest) maxUnpacked() int {
	return min(r.MaxBytes, cmp.Or(r.MaxUnpackedBytes, r.MaxBytes))
}

func (s *packingState) setConsumerRead(r *ReadRequest, read *log.Read, res *ReadResult) {
	res.Read = read
	res.from = r.Offset
	res.maxBytes = r.MaxBytes
	res.packing = s
	res.referencedBytes += min(s.expansion(read), max(r.MaxBytes-read.Bytes, 0)) // a quota would never admit more
}

// NeedsUnpack reports whether a consumer's result may have packed batches, so that Finish will copy it. The verification may make it true.
func (r *ReadResult) NeedsUnpack() bool {
	return r.packing != nil && r.Read != nil && r.Read.MayBePacked && r.Read.Bytes > 0
}

// unpack gives a result that NeedsUnpack the batches that the producers have sent. If it has packed ones, it keeps at most maxBytes, or with
// minOneBatch at least one batch. It returns how many bytes it then holds in memory, which is at most maxHeld.
func (r *ReadResult) unpack(maxBytes, maxHeld int, minOneBatch bool) (held int, err error) {
	read := r.Read
	r.referencedBytes = 0
	limit := min(maxBytes, maxHeld)
	buf := bufferpool.Get(read.CopySize(limit)) // no batch shrinks when it is unpacked
	defer bufferpool.Put(buf)
	stored, err := read.Copy(buf)
	if err != nil {
		return 0, err
	}
	if len(stored) == read.Bytes && !kafkaproto.HasPacked(stored) {
		read.MayBePacked = false
		r.packing.noteSizes(1, 1)
		return 0, nil
	}
	leading, size, last := kafkaproto.FitUnpacked(stored, limit, minOneBatch)
	if last == nil {
		r.discard()
		return 0, nil
	}
	next := read.Next
	if len(leading) < read.Bytes {
		next = last.NextOffset()
		r.More = true
	}
	r.packing.noteSizes(len(leading), size)
	if size > maxHeld {
		r.Read = unpackingRead(read, last, next)
		return 0, nil
	}
	out := bufferpool.Get(size)
	r.Read = log.ReadOfBytes(kafkaproto.AppendAllUnpacked(out[:0], leading), next, func() { bufferpool.Put(out) })
	read.Release()
	return r.Read.Bytes, nil
}
