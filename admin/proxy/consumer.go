package proxy

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/fetches"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/kafkaproto"
	registryclient "github.com/streambus/streambus/registry/client"
	"github.com/streambus/streambus/security"
)

// consumer is a consumer instance. Its Kafka client is made when it is told what to read: as a member of the group after a subscription, or
// alone for partitions that were assigned to it.
type consumer struct {
	server     *Server
	key        consumerKey
	group      string
	format     format
	fromStart  bool // where nothing is committed; else at the end
	autoCommit bool
	timeout    time.Duration // of a request for records
	minBytes   int

	userGroups security.Groups     // with which its client connects
	credential security.Credential // of the latest request, or nil; guarded by consumers.mu

	busy    chan struct{} // full while a request is handled; guards the fields below
	used    time.Time
	ended   bool // closed or deleted: no request may use it any more
	client  *kgo.Client
	memory  *fetches.Reader // of client
	size    int             // units of Server.subscribed that client holds
	topics  []string        // of the subscription
	pattern string
	given   []topicPartition // partitions that were assigned by a request
	held    []*kgo.Record    // fetched and not yet returned
	next    offsets          // after the last record that was returned
	seen    map[topicPartition]bool

	ownedMu sync.Mutex // kgo calls back from its own goroutine
	owned   map[topicPartition]bool
}

type topicPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func setOf(partitions []topicPartition) map[topicPartition]bool {
	set := make(map[topicPartition]bool, len(partitions))
	for _, p := range partitions {
		set[p] = true
	}
	return set
}

type offsets map[string]map[int32]kgo.EpochOffset

func (o offsets) set(p topicPartition, offset int64) {
	if o[p.Topic] == nil {
		o[p.Topic] = map[int32]kgo.EpochOffset{}
	}
	o[p.Topic][p.Partition] = kgo.EpochOffset{Epoch: -1, Offset: offset}
}

// lock waits until no other request uses the consumer, or until ctx ends.
func (c *consumer) lock(ctx context.Context) error {
	if c.tryLock() {
		return nil
	}
	budget.Of(ctx).Yield()
	select {
	case c.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *consumer) tryLock() bool {
	select {
	case c.busy <- struct{}{}:
		return true
	default:
		return false
	}
}

func (c *consumer) unlock() {
	c.releaseReturned()
	<-c.busy
}

// releaseReturned frees the polled records once all of them have been returned.
func (c *consumer) releaseReturned() {
	if c.client != nil && len(c.held) == 0 {
		c.held = nil
		c.memory.Processed()
	}
}

func (c *consumer) expired(now time.Time) bool {
	if !c.tryLock() {
		return false // a request is running
	}
	defer c.unlock()
	idle := now.Sub(c.used)
	return idle > instanceTime || idle > stallTime && c.client != nil && c.memory.BlocksOthers()
}

func (c *consumer) close() {
	c.busy <- struct{}{}
	defer c.unlock()
	c.ended = true
	c.stop()
}

// closeTime limits how long a last commit takes.
const closeTime = 5 * time.Second

// stop leaves the group, and commits what was returned if the consumer does so by itself.
func (c *consumer) stop() {
	if c.client == nil {
		return
	}
	if c.autoCommit {
		ctx, cancel := context.WithTimeout(context.Background(), closeTime)
		_ = c.commitOffsets(ctx, c.next) // else some records come a second time, as after a crash
		cancel()
	}
	c.client.Close()
	c.memory.Close()
	c.server.subscribed.Release(c.key.owner, c.size)
	c.client, c.topics, c.pattern, c.given, c.held, c.next, c.seen = nil, nil, "", nil, nil, nil, nil
	c.ownedMu.Lock()
	c.owned = nil
	c.ownedMu.Unlock()
}

func (c *consumer) delete(*http.Request) (any, error) {
	c.server.consumers.remove(c.key)
	c.ended = true
	c.stop()
	return nil, nil
}

// start creates the Kafka client for size topics or partitions.
func (c *consumer) start(ctx context.Context, size int, opts ...kgo.Opt) error {
	target, release, err := c.server.api.Target(ctx)
	if err != nil {
		return err
	}
	defer release()
	at := kgo.NewOffset().AtEnd()
	if c.fromStart {
		at = kgo.NewOffset().AtStart()
	}
	if !c.server.subscribed.TryAcquire(c.key.owner, size) {
		return kafkaproto.ErrThrottlingQuotaExceeded.With("the consumers of %s have too many subscribed topics and assigned partitions", c.key.owner)
	}
	c.memory = fetches.NewReader(ctx, c.key.owner)
	c.client, err = kgo.NewClient(slices.Concat(target.Client.Opts(), c.memory.Options(target.Client), []kgo.Opt{
		kgo.ConsumeResetOffset(at), kgo.FetchMaxWait(fetchWait), kgo.FetchMaxBytes(maxFetchBytes),
	}, opts)...)
	if err != nil {
		c.server.subscribed.Release(c.key.owner, size)
		return unprocessable("%v", err)
	}
	c.size = size
	c.next = offsets{}
	c.seen = map[topicPartition]bool{}
	return nil
}

const fetchWait = 500 * time.Millisecond

type subscriptionBody struct {
	Topics  []string
	Pattern string `json:"topic_pattern"`
}

func (c *consumer) subscribe(r *http.Request) (any, error) {
	var body subscriptionBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	if (len(body.Topics) > 0) == (body.Pattern != "") {
		return nil, unprocessable("topics or topic_pattern is required")
	}
	if len(c.given) > 0 {
		return nil, illegalState("Subscription to topics, partitions and pattern are mutually exclusive")
	}
	c.stop()
	opts := []kgo.Opt{
		kgo.ConsumerGroup(c.group), kgo.DisableAutoCommit(), kgo.ConsumeTopics(body.Topics...),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { c.own(p, true) }),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { c.own(p, false) }),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { c.own(p, false) }),
	}
	if body.Pattern != "" {
		opts = append(opts, kgo.ConsumeRegex(), kgo.ConsumeTopics("^(?:"+body.Pattern+")$"))
	}
	if err := c.start(r.Context(), max(len(body.Topics), 1), opts...); err != nil {
		return nil, err
	}
	c.topics, c.pattern = body.Topics, body.Pattern
	return nil, nil
}

func (c *consumer) own(partitions map[string][]int32, owned bool) {
	c.ownedMu.Lock()
	defer c.ownedMu.Unlock()
	if c.owned == nil {
		c.owned = map[topicPartition]bool{}
	}
	for topic, list := range partitions {
		for _, p := range list {
			if owned {
				c.owned[topicPartition{topic, p}] = true
			} else {
				delete(c.owned, topicPartition{topic, p})
			}
		}
	}
}

func (c *consumer) unsubscribe(*http.Request) (any, error) {
	c.stop()
	return nil, nil
}

func (c *consumer) subscription(*http.Request) (any, error) {
	topics := append([]string{}, c.topics...)
	for _, p := range c.ownedPartitions() {
		if c.pattern != "" && (len(topics) == 0 || topics[len(topics)-1] != p.Topic) {
			topics = append(topics, p.Topic)
		}
	}
	return map[string]any{"topics": topics}, nil
}

func (c *consumer) ownedPartitions() []topicPartition {
	if len(c.given) > 0 {
		return c.given
	}
	c.ownedMu.Lock()
	defer c.ownedMu.Unlock()
	list := make([]topicPartition, 0, len(c.owned))
	for p := range c.owned {
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b topicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return list
}

func (c *consumer) assignments(*http.Request) (any, error) {
	return map[string]any{"partitions": c.ownedPartitions()}, nil
}

type partitionsBody struct {
	Partitions []topicPartition `json:"partitions"`
}

func (c *consumer) assign(r *http.Request) (any, error) {
	var body partitionsBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	if len(c.topics) > 0 || c.pattern != "" {
		return nil, illegalState("Subscription to topics, partitions and pattern are mutually exclusive")
	}
	c.stop()
	if len(body.Partitions) == 0 {
		return nil, nil
	}
	found, err := c.fetchCommitted(r.Context(), body.Partitions)
	if err != nil {
		return nil, err
	}
	at := offsets{}
	for _, o := range found {
		at.set(o.topicPartition, o.Offset)
	}
	return nil, c.read(r.Context(), body.Partitions, at)
}

// read begins to read partitions at some offsets; where there is none, at the start or the end.
func (c *consumer) read(ctx context.Context, partitions []topicPartition, at offsets) error {
	consume := map[string]map[int32]kgo.Offset{}
	for _, p := range partitions {
		if consume[p.Topic] == nil {
			consume[p.Topic] = map[int32]kgo.Offset{}
		}
		from := kgo.NewOffset().AtEnd()
		if c.fromStart {
			from = kgo.NewOffset().AtStart()
		}
		if o, ok := at[p.Topic][p.Partition]; ok {
			from = kgo.NewOffset().At(o.Offset)
		}
		consume[p.Topic][p.Partition] = from
	}
	if err := c.start(ctx, len(partitions), kgo.ConsumePartitions(consume)); err != nil {
		return err
	}
	c.given = partitions
	return nil
}

// maxResponseBytes limits the bytes of records in one answer, whatever the client asks for.
const maxResponseBytes = 8 << 20

// A record in a response has rowBytes of other fields, and is copied about rowCopies times until it is written.
const (
	rowBytes  = 96
	rowCopies = 4
)

func (c *consumer) records(r *http.Request) (any, error) {
	switch {
	case !c.format.acceptable(r.Header.Values("Accept")):
		return nil, &failure{http.StatusNotAcceptable, codeOtherFormat, "The requested embedded data format does not match the deserializer for this consumer instance"}
	case c.client == nil:
		return nil, illegalState("Consumer is not subscribed to any topics or assigned any partitions")
	}
	timeout, most := c.timeout, maxResponseBytes
	if ms, err := strconv.ParseInt(r.URL.Query().Get("timeout"), 10, 64); err == nil && ms > 0 {
		timeout = min(time.Duration(ms)*time.Millisecond, maxTimeout)
	}
	if n, err := strconv.Atoi(r.URL.Query().Get("max_bytes")); err == nil && n > 0 {
		most = min(n, maxResponseBytes)
	}
	if c.autoCommit && len(c.next) > 0 { // who asks again has the records of the answer before
		if err := c.commitOffsets(r.Context(), c.next); err != nil && !errors.Is(err, kafkaproto.ErrRebalanceInProgress) {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	var decoder *registryclient.Decoder
	if schemaTypes[c.format] != "" {
		decoder = c.server.Schemas.Client().NewDecoder()
	}
	request := budget.Of(ctx)
	request.Yield()
	list, bytes, memory := []any{}, 0, 0
	for bytes < min(c.minBytes, most) {
		if len(c.held) == 0 {
			if err := c.poll(ctx); err != nil {
				if len(list) > 0 {
					break // these records count as returned; a lasting error recurs
				}
				return nil, err
			}
		}
		for len(c.held) > 0 {
			record := c.held[0]
			row, size, err := c.row(r.Context(), decoder, record)
			memory += rowCopies * (rowBytes + len(record.Topic) + size)
			if len(list) > 0 && (err != nil || bytes+size > most || !request.TryReserveResponse(memory)) {
				bytes = most // the next request gets this record, or its error
				break
			}
			if _, retry := errors.AsType[retryRecord](err); retry {
				return nil, err
			}
			if err := request.ReserveResponse(memory); err != nil {
				return nil, err
			}
			c.held = c.held[1:]
			c.next.set(topicPartition{record.Topic, record.Partition}, record.Offset+1)
			if err != nil {
				return nil, err
			}
			list, bytes = append(list, row), bytes+max(size, 1)
		}
		if ctx.Err() != nil {
			break
		}
	}
	if len(list) > 0 && c.memory.BlocksOthers() {
		c.discardPrefetched(r.Context())
	}
	return &response{status: http.StatusOK, contentType: c.format.contentType(), body: list}, nil
}

// discardPrefetched gives the consumer's memory to those that wait, and fetches its records again after them. A client that reads a few
// records at a time would otherwise keep that memory for minutes.
func (c *consumer) discardPrefetched(ctx context.Context) {
	if len(c.held) == 0 && c.client.BufferedFetchRecords() > 0 {
		_ = c.poll(ctx) // a lasting error recurs
	}
	if len(c.held) == 0 {
		return
	}
	first := offsets{}
	for _, r := range slices.Backward(c.held) {
		first.set(topicPartition{r.Topic, r.Partition}, r.Offset)
	}
	c.held = nil
	c.memory.Polled()
	c.client.SetOffsets(first) // also discards the client's buffers of other partitions, without advancing them
}

const pollRecords = 1000 // at a time, so that a rebalance does not wait for more

func (c *consumer) poll(ctx context.Context) error {
	c.releaseReturned()
	ctx, cancel := context.WithTimeout(ctx, fetchWait) // the next fetch may wait for the memory that the next call releases
	defer cancel()
	polled := c.client.PollRecords(ctx, pollRecords)
	// The client has moved past these records, so they must be kept even if another partition has an error.
	if c.held = polled.Records(); len(c.held) > 0 && len(c.held) < pollRecords {
		c.memory.Polled()
	}
	for _, r := range c.held {
		c.seen[topicPartition{r.Topic, r.Partition}] = true
	}
	for _, e := range polled.Errors() {
		var group *kgo.ErrGroupSession
		if errors.Is(e.Err, context.DeadlineExceeded) || errors.Is(e.Err, context.Canceled) {
			continue
		}
		if errors.As(e.Err, &group) {
			return group.Err
		}
		return e.Err
	}
	return nil
}

// row returns a record as the response has it, and the size of its key and value. decoder is nil for formats without schemas.
func (c *consumer) row(ctx context.Context, decoder *registryclient.Decoder, r *kgo.Record) (row any, size int, err error) {
	if decoder != nil {
		if r, err = deserialize(ctx, decoder, r); err != nil {
			return nil, 0, err
		}
	}
	key, err := c.format.encode(r.Key)
	if err != nil {
		return nil, 0, err
	}
	value, err := c.format.encode(r.Value)
	return struct {
		Topic     string `json:"topic"`
		Key       any    `json:"key"`
		Value     any    `json:"value"`
		Partition int32  `json:"partition"`
		Offset    int64  `json:"offset"`
	}{r.Topic, key, value, r.Partition, r.Offset}, len(r.Key) + len(r.Value), err
}

type partitionOffset struct {
	topicPartition
	Offset   int64  `json:"offset"`
	Metadata string `json:"metadata"`
}

type offsetsBody struct {
	Offsets []partitionOffset `json:"offsets"`
}

// commit commits what the body says, which names the last record that was processed and not the next one, or all that was returned.
func (c *consumer) commit(r *http.Request) (any, error) {
	var body offsetsBody
	if err := readBody(r, &body, true); err != nil {
		return nil, err
	}
	if c.client == nil {
		return nil, illegalState("Consumer is not subscribed to any topics or assigned any partitions")
	}
	commit := c.next
	if body.Offsets != nil { // an empty list commits nothing
		commit = offsets{}
		for _, o := range body.Offsets {
			commit.set(o.topicPartition, o.Offset+1)
		}
	}
	return []any{}, c.commitOffsets(r.Context(), commit)
}

func (c *consumer) commitOffsets(ctx context.Context, commit offsets) (err error) {
	if len(commit) == 0 {
		return nil
	}
	if len(c.given) == 0 {
		c.client.CommitOffsetsSync(ctx, commit, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, failed error) {
			if err = failed; err == nil {
				err = commitError(resp)
			}
		})
		return err
	}
	alone := map[string]map[int32]int64{}
	for topic, partitions := range commit {
		alone[topic] = map[int32]int64{}
		for partition, o := range partitions {
			alone[topic][partition] = o.Offset
		}
	}
	return cli.CommitOffsets(ctx, cli.Target{Client: c.client, Timeout: closeTime}, c.group, alone)
}

func commitError(resp *kmsg.OffsetCommitResponse) error {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return kafkaproto.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return nil
}

func (c *consumer) committed(r *http.Request) (any, error) {
	var body partitionsBody
	if err := readBody(r, &body, true); err != nil {
		return nil, err
	}
	if len(body.Partitions) == 0 {
		return nil, errNoPartition
	}
	found, err := c.fetchCommitted(r.Context(), body.Partitions)
	return offsetsBody{found}, err
}

// fetchCommitted returns what the group has committed of partitions. Those without anything are left out.
func (c *consumer) fetchCommitted(ctx context.Context, partitions []topicPartition) ([]partitionOffset, error) {
	target, release, err := c.server.api.Target(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = c.group
	pending := setOf(partitions)
	for _, p := range partitions {
		if !pending[p] { // a repeated partition would repeat its metadata in the response
			continue
		}
		delete(pending, p)
		t := kmsg.NewOffsetFetchRequestTopic()
		t.Topic, t.Partitions = p.Topic, []int32{p.Partition}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, target.Client)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	found := []partitionOffset{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return nil, kafkaproto.ErrorForCode(p.ErrorCode)
			}
			if p.Offset >= 0 {
				row := partitionOffset{topicPartition: topicPartition{t.Topic, p.Partition}, Offset: p.Offset}
				if p.Metadata != nil {
					row.Metadata = *p.Metadata
				}
				found = append(found, row)
			}
		}
	}
	return found, nil
}

func (c *consumer) seek(r *http.Request) (any, error) {
	var body offsetsBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	to := offsets{}
	for _, o := range body.Offsets {
		to.set(o.topicPartition, o.Offset)
	}
	return nil, c.move(r.Context(), to)
}

func (c *consumer) seekToBeginning(r *http.Request) (any, error) {
	return c.seekTo(r, func(p *cli.PartitionDescription) *int64 { return p.Start })
}

func (c *consumer) seekToEnd(r *http.Request) (any, error) {
	return c.seekTo(r, func(p *cli.PartitionDescription) *int64 { return p.End })
}

func (c *consumer) seekTo(r *http.Request, where func(*cli.PartitionDescription) *int64) (any, error) {
	var body partitionsBody
	if err := readBody(r, &body, false); err != nil {
		return nil, err
	}
	target, release, err := c.server.api.Target(r.Context())
	if err != nil {
		return nil, err
	}
	defer release()
	var topics []string
	for _, p := range body.Partitions {
		topics = append(topics, p.Topic)
	}
	slices.Sort(topics)
	if topics = slices.Compact(topics); len(topics) == 0 {
		return nil, nil
	}
	list, err := cli.DescribeTopics(cli.Fresh(r.Context()), target, topics)
	if err != nil {
		return nil, err
	}
	to := offsets{}
	wanted := setOf(body.Partitions)
	for _, t := range list {
		for i := range t.Partitions {
			p := topicPartition{t.Name, t.Partitions[i].Partition}
			if at := where(&t.Partitions[i]); at != nil && wanted[p] {
				to.set(p, *at)
			}
		}
	}
	return nil, c.move(r.Context(), to)
}

// move goes on reading at other offsets.
func (c *consumer) move(ctx context.Context, to offsets) error {
	own := setOf(c.ownedPartitions())
	for topic, partitions := range to {
		for p := range partitions {
			if !own[topicPartition{topic, p}] {
				return illegalState("No current assignment for partition %s-%d", topic, p)
			}
		}
	}
	if len(c.given) > 0 {
		c.moveGiven(to)
	} else if err := c.moveOwned(ctx, to); err != nil {
		return err
	}
	c.held = slices.DeleteFunc(c.held, func(r *kgo.Record) bool {
		_, ok := to[r.Topic][r.Partition]
		return ok
	})
	for topic, partitions := range to {
		for p := range partitions {
			delete(c.next[topic], p)
		}
		if len(c.next[topic]) == 0 {
			delete(c.next, topic)
		}
	}
	return nil
}

// moveGiven moves partitions that were assigned by a request. kgo can do so before it has returned anything of them.
func (c *consumer) moveGiven(to offsets) {
	before, after := map[string][]int32{}, map[string]map[int32]kgo.Offset{}
	for topic, partitions := range to {
		after[topic] = map[int32]kgo.Offset{}
		for p, o := range partitions {
			before[topic] = append(before[topic], p)
			after[topic][p] = kgo.NewOffset().At(o.Offset)
		}
	}
	c.client.RemoveConsumePartitions(before)
	c.client.AddConsumePartitions(after)
}

// moveOwned moves partitions that the group has assigned. kgo does so only with those of which it has returned something.
func (c *consumer) moveOwned(ctx context.Context, to offsets) error {
	for end := time.Now().Add(c.timeout); !c.hasSeen(to) && time.Now().Before(end); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		budget.Of(ctx).Yield()
		wait, cancel := context.WithDeadline(ctx, end)
		before := c.held
		err := c.poll(wait)
		cancel()
		if c.held = append(before, c.held...); err != nil {
			return err
		}
	}
	c.client.SetOffsets(to)
	return nil
}

func (c *consumer) hasSeen(to offsets) bool {
	for topic, partitions := range to {
		for p := range partitions {
			if !c.seen[topicPartition{topic, p}] {
				return false
			}
		}
	}
	return true
}
