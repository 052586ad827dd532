package log

// The contents of the directory that the full-size test uses (size_test.go). Every byte of its data files is a function of the layout, so
// the files need not be stored.

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	sizedBatchBytes   = 16000
	sizedBatchRecords = 16
	sizedFrameBatches = sortedFrameBytes / sizedBatchBytes
	// sizedAge is the time in which the logs were written.
	sizedAge = 7 * 24 * time.Hour
	// fullSizeLogs is the number of logs for which steps and files have their default sizes. With fewer logs they shrink, and runs do not.
	fullSizeLogs = 4000
)

// sizedLayout divides the batches of logs among files. The traffic of the log with rank r is proportional to 1/sqrt(r).
//
// Time passes in steps. In the sorted layout, a step is one of sorting (sort.go): each log with enough traffic gets a run, and the others get
// one when the next level is merged. In the unsorted layout, which release 0.7.0 leaves, a step is a WAL file with one batch per frame.
type sizedLayout struct {
	sorted    bool
	directory [16]byte
	steps     int
	rates     []float64 // batches per step, by log
	files     []*sizedFile
	lastWAL   uint32 // follows files, and has the checkpoints
	runs      int64
	template  kafkaproto.Batch
}

// sizedFile has the batches that some logs received in some steps. Both ranges exclude their end.
type sizedFile struct {
	catalog.File
	fromStep, toStep int
	fromLog, toLog   int
	dataStart        int64 // the end of the first frame
	firstSequence    uint64
}

// sizedFrame is a data frame. Its batches are numbered within the log.
type sizedFrame struct {
	log      int
	from, to int64
	pos      int64
}

func (f sizedFrame) end() int64 { return f.pos + format.FrameHeaderLen + (f.to-f.from)*sizedBatchBytes }

func sizedLog(i int) tp { return topic(1+i/100, int32(i%100)) }

func newSizedLayout(t testing.TB, bytes int64, logs int, sorted bool, directory [16]byte) *sizedLayout {
	y := &sizedLayout{sorted: sorted, directory: directory, rates: make([]float64, logs), template: sizedTemplate(t)}
	stepBytes := int64(DefaultFileBytes) * int64(logs) / fullSizeLogs
	if sorted {
		stepBytes *= sortStepWALFiles
	}
	y.steps = int(bytes / stepBytes)
	total := 0.0
	for i := range y.rates {
		y.rates[i] = 1 / math.Sqrt(float64(i+1))
		total += y.rates[i]
	}
	for i := range y.rates {
		y.rates[i] *= float64(bytes) / float64(y.steps) / sizedBatchBytes / total
	}
	if sorted {
		y.planSorted(stepBytes / 3)
	} else {
		y.planWAL()
	}
	y.lastWAL++
	return y
}

func sizedTemplate(t testing.TB) kafkaproto.Batch {
	size := sizedBatchBytes/sizedBatchRecords - 20
	for extra := 0; ; extra++ {
		b := kafkaproto.NewBuilder()
		for range sizedBatchRecords - 1 {
			b.Append(kafkaproto.Record{Value: make([]byte, size)})
		}
		b.Append(kafkaproto.Record{Value: make([]byte, size+extra)})
		batch, err := b.Batch()
		if err != nil || len(batch) > sizedBatchBytes {
			t.Fatalf("a batch of %d bytes: %v", len(batch), err)
		}
		if len(batch) == sizedBatchBytes {
			batch.SetPartitionLeaderEpoch(0)
			return batch
		}
	}
}

// phase keeps the logs from receiving their batches at the same time.
func (y *sizedLayout) phase(log int) float64 { return float64(log*61%100) / 100 }

// batchesBefore returns how many batches a log has when a step begins.
func (y *sizedLayout) batchesBefore(log, step int) int64 {
	return int64(float64(float64(step)*y.rates[log]) + y.phase(log))
}

func (y *sizedLayout) batches(log int) int64 { return y.batchesBefore(log, y.steps) }

func (y *sizedLayout) batchesIn(f *sizedFile, log int) int64 {
	return y.batchesBefore(log, f.toStep) - y.batchesBefore(log, f.fromStep)
}

// sortedRunBytes returns the size of a run's frames in a sorted file.
func sortedRunBytes(batches int64) int64 {
	return batches*sizedBatchBytes + (batches+sizedFrameBatches-1)/sizedFrameBatches*format.FrameHeaderLen
}

func (y *sizedLayout) timeOf(log int, batch int64) int64 {
	share := (float64(batch+1) - y.phase(log)) / y.rates[log] / float64(y.steps)
	return testTime.Add(-sizedAge).UnixMilli() + int64(share*float64(sizedAge.Milliseconds()))
}

func (y *sizedLayout) planSorted(fileBytes int64) {
	limits := catalog.Limits{RunBytes: DefaultCompactRun}
	logs := len(y.rates)
	quiet := sort.Search(logs, func(i int) bool { return y.rates[i]*sizedBatchBytes < float64(limits.LongBytes()) })
	merged, waiting := 0, int64(0)
	for step := range y.steps {
		y.lastWAL += sortStepWALFiles
		source := y.lastWAL
		y.addSorted(sizedFile{fromStep: step, toStep: step + 1, toLog: quiet}, source, fileBytes)
		for i := quiet; i < logs; i++ {
			waiting += (y.batchesBefore(i, step+1) - y.batchesBefore(i, step)) * sizedBatchBytes
		}
		if waiting >= int64(logs-quiet)*(2*limits.RunBytes) || step+1-merged == wantStepFiles || step+1 == y.steps {
			y.addSorted(sizedFile{fromStep: merged, toStep: step + 1, fromLog: quiet, toLog: logs}, source, fileBytes)
			merged = step + 1
			waiting = 0
		}
	}
}

// addSorted divides the output of a step into files.
func (y *sizedLayout) addSorted(output sizedFile, source uint32, fileBytes int64) {
	f := output
	for i := output.fromLog; i < output.toLog; i++ {
		if n := y.batchesIn(&f, i); n > 0 {
			f.Runs++
			f.Live += n * sizedBatchBytes
			f.End += sortedRunBytes(n)
		}
		if f.Live == 0 || f.Live < fileBytes && i+1 < output.toLog {
			continue
		}
		y.lastWAL++
		f.ID = y.lastWAL
		f.Kind = format.FileSorted
		f.toLog = i + 1
		f.SourceWAL = source
		f.Total = f.Live
		f.Sort.Settled = true
		f.firstSequence = 1
		y.add(f, f.Runs*(format.ControlHeaderLen+format.SortedRunLen))
		f = output
		f.fromLog = i + 1
	}
}

func (y *sizedLayout) planWAL() {
	sequence := uint64(0)
	for step := range y.steps {
		y.lastWAL++
		f := sizedFile{fromStep: step, toStep: step + 1, toLog: len(y.rates), firstSequence: sequence + 1}
		for i := range y.rates {
			n := y.batchesBefore(i, step+1) - y.batchesBefore(i, step)
			f.Frames += n
			f.Runs += int(min(n, 1))
		}
		sequence += 1 + uint64(f.Frames)
		f.ID = y.lastWAL
		f.SourceWAL = f.ID
		f.Sequence = sequence
		f.Live = f.Frames * sizedBatchBytes
		f.Payload = f.Live
		f.End = f.Live + f.Frames*format.FrameHeaderLen
		y.add(f, format.ControlHeaderLen+format.WALEndLen+step*format.FileEndLen)
	}
}

func (y *sizedLayout) add(f sizedFile, firstPayload int) {
	f.dataStart = format.FileHeaderLen + format.AlignUp(format.FrameHeaderLen+int64(firstPayload))
	f.End += f.dataStart
	y.runs += int64(f.Runs)
	y.files = append(y.files, &f)
}

// framePlacer gives the frames of a file their positions. It must see the file's logs in order.
type framePlacer struct {
	y *sizedLayout
	f *sizedFile
	// next has the next free position: one for a sorted file. A WAL file has each log's first batch, then each second one, and so on.
	next []int64
}

func (y *sizedLayout) placer(f *sizedFile) *framePlacer {
	p := &framePlacer{y, f, []int64{f.dataStart}}
	if y.sorted {
		return p
	}
	var rounds []int64
	for i := range y.rates {
		for k := range int(y.batchesIn(f, i)) {
			if k == len(rounds) {
				rounds = append(rounds, 0)
			}
			rounds[k] += format.FrameHeaderLen + sizedBatchBytes
		}
	}
	for k, bytes := range rounds {
		p.next = append(p.next, p.next[k]+bytes)
	}
	return p
}

// appendRun appends the frames of a log.
func (p *framePlacer) appendRun(frames []sizedFrame, log int) []sizedFrame {
	from, to := p.y.batchesBefore(log, p.f.fromStep), p.y.batchesBefore(log, p.f.toStep)
	for k := 0; from < to; k++ {
		next, n := &p.next[0], int64(sizedFrameBatches)
		if !p.y.sorted {
			next, n = &p.next[k], 1
		}
		frame := sizedFrame{log, from, min(from+n, to), *next}
		frames = append(frames, frame)
		*next = frame.end()
		from = frame.to
	}
	return frames
}

// frames returns the data frames of a file that overlap the bytes from begin up to end, ordered by position.
func (y *sizedLayout) frames(f *sizedFile, begin, end int64) (frames []sizedFrame) {
	p := y.placer(f)
	var run []sizedFrame
	for i := f.fromLog; i < f.toLog && p.next[0] < end; i++ {
		if y.sorted {
			if bytes := sortedRunBytes(y.batchesIn(f, i)); p.next[0]+bytes <= begin {
				p.next[0] += bytes
				continue
			}
		}
		run = p.appendRun(run[:0], i)
		for _, frame := range run {
			if frame.pos < end && frame.end() > begin {
				frames = append(frames, frame)
			}
		}
	}
	slices.SortFunc(frames, func(a, b sizedFrame) int { return int(a.pos - b.pos) })
	return frames
}

func (y *sizedLayout) entry(f *sizedFile, frame sizedFrame) stored.Entry {
	return stored.Entry{
		Base: offset(frame.from * sizedBatchRecords), Last: offset(frame.to*sizedBatchRecords - 1), MaxTime: y.timeOf(frame.log, frame.to-1),
		File: f.ID, Pos: uint32(frame.pos + format.FrameHeaderLen), Length: uint32((frame.to - frame.from) * sizedBatchBytes),
	}
}

// run returns the run of a log in a file. It has no bytes if there is none.
func (y *sizedLayout) run(f *sizedFile, log int) stored.Run {
	from, to := y.batchesBefore(log, f.fromStep), y.batchesBefore(log, f.toStep)
	return stored.Run{
		Base: offset(from * sizedBatchRecords), Last: offset(to*sizedBatchRecords - 1), File: f.ID, Bytes: (to - from) * sizedBatchBytes,
		MaxTime: y.timeOf(log, to-1), RunOrigin: stored.RunOrigin{SourceWAL: f.SourceWAL},
	}
}

func (y *sizedLayout) table(f *sizedFile) (table []datafile.SortedRun) {
	for i := f.fromLog; i < f.toLog; i++ {
		if r := y.run(f, i); r.Bytes > 0 {
			table = append(table, datafile.SortedRun{Log: sizedLog(i), Incarnation: 1, First: r.Base, Last: r.Last, RunOrigin: r.RunOrigin})
		}
	}
	return table
}

// head returns the header and the first frame of a file.
func (y *sizedLayout) head(f *sizedFile) []byte {
	var body []byte
	if y.sorted {
		for _, r := range y.table(f) {
			body = r.Append(body)
		}
	} else {
		body = y.appendFileList(nil, y.files[:f.fromStep])
	}
	header := format.FileHeader{Kind: f.Kind, ID: f.ID, Directory: y.directory, Created: testTime.UnixMilli()}
	return y.appendControlFrame(header.Encode(), f.ID, f.firstSequence, body)
}

// trailer returns the frame after the end of a sorted file.
func (y *sizedLayout) trailer(f *sizedFile) []byte {
	sorted := sortedFile{table: y.table(f)}
	last := -1
	for _, frame := range y.frames(f, 0, f.End) {
		if frame.log != last {
			sorted.entries = append(sorted.entries, nil)
		}
		last = frame.log
		run := &sorted.entries[len(sorted.entries)-1]
		*run = append(*run, y.entry(f, frame))
	}
	return y.controlFrame(format.At(f.ID, f.End), 0, datafile.EncodeTrailer(sorted.table, sorted.entries))
}

// appendFileList appends the first records of the WAL file that follows some files.
func (y *sizedLayout) appendFileList(dst []byte, before []*sizedFile) []byte {
	end := format.WALEnd{Reason: format.EndFirst}
	var wal, sorted []byte
	for _, f := range before {
		record := format.AppendSorted(nil, format.FileEnd{ID: f.ID, End: uint32(f.End)})
		if y.sorted {
			sorted = append(sorted, record...)
			end = format.WALEnd{Prev: format.At(f.SourceWAL, format.FileHeaderLen), Sequence: 1, Reason: format.EndFull}
		} else {
			wal = append(wal, record[format.ControlHeaderLen:]...)
			end = format.WALEnd{Prev: format.At(f.ID, f.End), Sequence: f.Sequence, Reason: format.EndFull}
		}
	}
	return append(format.AppendControl(dst, format.CtlEnd, tp{}, end.Append(nil, wal)), sorted...)
}

func (y *sizedLayout) appendControlFrame(file []byte, id uint32, sequence uint64, body []byte) []byte {
	return append(file, y.controlFrame(format.At(id, int64(len(file))), sequence, body)...)
}

func (y *sizedLayout) controlFrame(p position, sequence uint64, body []byte) []byte {
	h := format.FrameHeader{Kind: format.FrameControl, At: p, Sequence: sequence, Epoch: -1, MaxTime: -1, Length: uint32(len(body))}
	raw := make([]byte, h.Span())
	h.Encode(raw)
	copy(raw[format.FrameHeaderLen:], body)
	binary.BigEndian.PutUint32(raw[format.CRCOffset:], crc32.Update(format.FrameChecksum(format.SaltOf(y.directory, p.File()), raw), format.CRCTable, body))
	return raw
}

// readFrame fills p, which begins at pos, as far as it overlaps a data frame. It computes checksums only for the headers in p.
func (y *sizedLayout) readFrame(p []byte, pos int64, f *sizedFile, frame sizedFrame) {
	put := func(b []byte, at int64) {
		if at < pos+int64(len(p)) && at+int64(len(b)) > pos {
			copy(p[max(at-pos, 0):], b[max(pos-at, 0):])
		}
	}
	e := y.entry(f, frame)
	h := format.FrameHeader{
		Kind: format.FrameData, At: format.At(f.ID, frame.pos), Sequence: f.firstSequence, Log: sizedLog(frame.log), First: e.Base, Last: e.Last,
		MaxTime: e.MaxTime, Batches: uint32(frame.to - frame.from), Length: e.Length,
	}
	if !y.sorted {
		h.Sequence += 1 + uint64(frame.pos-f.dataStart)/(format.FrameHeaderLen+sizedBatchBytes)
		h.Synced = h.At
	}
	var raw [format.FrameHeaderLen]byte
	h.Encode(raw[:])
	crc := format.FrameChecksum(format.SaltOf(y.directory, f.ID), raw[:])
	records := y.template.RecordBytes()
	for k := frame.from; k < frame.to; k++ {
		at := int64(e.Pos) + (k-frame.from)*sizedBatchBytes
		if pos < int64(e.Pos) || pos < at+kafkaproto.BatchHeaderLen && at < pos+int64(len(p)) {
			header := y.batchHeader(frame.log, k)
			crc = crc32.Update(crc, format.CRCTable, header[:kafkaproto.PrefixLen])
			put(header, at)
		}
		put(records, at+kafkaproto.BatchHeaderLen)
	}
	binary.BigEndian.PutUint32(raw[format.CRCOffset:], crc)
	put(raw[:], frame.pos)
}

func (y *sizedLayout) batchHeader(log int, batch int64) kafkaproto.Batch {
	const crcAt, baseTimeAt, maxTimeAt = 17, 27, 35
	b := slices.Clone(y.template[:kafkaproto.BatchHeaderLen])
	b.SetBaseOffset(offset(batch * sizedBatchRecords))
	binary.BigEndian.PutUint64(b[baseTimeAt:], uint64(y.timeOf(log, batch)))
	binary.BigEndian.PutUint64(b[maxTimeAt:], uint64(y.timeOf(log, batch)))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Update(crc32.Checksum(b[kafkaproto.PrefixLen:], format.CRCTable), format.CRCTable, y.template.RecordBytes()))
	return b
}

// read fills p, which must end within the file.
func (y *sizedLayout) read(p []byte, pos int64, f *sizedFile) {
	if pos < f.dataStart {
		copy(p, y.head(f)[pos:])
	}
	for _, frame := range y.frames(f, pos, pos+int64(len(p))) {
		y.readFrame(p, pos, f, frame)
	}
}
