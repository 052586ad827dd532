package compat

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// The gRPC adapters. They encode the messages of records.proto by field number, so that they share no code with the server.

// protoBytes is an encoded Protobuf message.
type protoBytes []byte

func (m protoBytes) withInt(field int, v int64) protoBytes {
	return binary.AppendUvarint(binary.AppendUvarint(m, uint64(field<<3)), uint64(v))
}

func (m protoBytes) withBytes(field int, v []byte) protoBytes {
	return append(binary.AppendUvarint(binary.AppendUvarint(m, uint64(field<<3|2)), uint64(len(v))), v...)
}

// withText omits an empty string.
func (m protoBytes) withText(field int, v string) protoBytes {
	if v == "" {
		return m
	}
	return m.withBytes(field, []byte(v))
}

// all returns the values of a field. A varint is returned in its encoding. The messages have no fields of fixed size.
func (m protoBytes) all(field int) (values []protoBytes) {
	for len(m) > 0 {
		tag, n := binary.Uvarint(m)
		m = m[n:]
		length, size := binary.Uvarint(m)
		if tag&7 == 2 {
			m, size = m[size:], int(length)
		}
		if int(tag>>3) == field {
			values = append(values, m[:size])
		}
		m = m[size:]
	}
	return values
}

// get returns nil if the field is absent.
func (m protoBytes) get(field int) protoBytes {
	if values := m.all(field); len(values) > 0 {
		return values[0]
	}
	return nil
}

func (m protoBytes) integer(field int) int64 {
	v, _ := binary.Uvarint(m.get(field))
	return int64(v)
}

func (m protoBytes) packed(field int) (values []int64) {
	for rest := m.get(field); len(rest) > 0; {
		v, n := binary.Uvarint(rest)
		values, rest = append(values, int64(v)), rest[n:]
	}
	return values
}

// asError decodes streambus.v1.Error.
func (m protoBytes) asError() *deliveryError {
	e := &deliveryError{Name: string(m.get(1)), Retriable: m.integer(3) != 0, Message: string(m.get(4))}
	if m.get(5) != nil {
		e.MayBeStored = new(m.integer(5) != 0)
	}
	return e
}

// grpcCall is a call of RecordService, on a connection of its own.
type grpcCall struct {
	requests  *io.PipeWriter
	responses chan protoBytes // unbuffered, so that flow control sees a slow application; closed at the end of the call
	err       error           // set before responses is closed
}

// startGRPC starts a call. The connection breaks when ctx ends.
func startGRPC(ctx context.Context, addr, method string) *grpcCall {
	body, requests := io.Pipe()
	call := &grpcCall{requests: requests, responses: make(chan protoBytes)}
	context.AfterFunc(ctx, func() { body.Close() })
	go func() {
		defer close(call.responses)
		defer body.Close()
		call.err = call.receive(ctx, "http://"+addr+"/streambus.v1.RecordService/"+method, body)
	}()
	return call
}

func (c *grpcCall) receive(ctx context.Context, url string, body io.Reader) error {
	transport := &http.Transport{Protocols: new(http.Protocols), DialContext: dialUntil(ctx)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, body)
	if err != nil {
		return err
	}
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for {
		var prefix [5]byte
		if _, err := io.ReadFull(resp.Body, prefix[:]); errors.Is(err, io.EOF) {
			return grpcStatus(resp)
		} else if err != nil {
			return err
		}
		message := make(protoBytes, binary.BigEndian.Uint32(prefix[1:]))
		if _, err := io.ReadFull(resp.Body, message); err != nil {
			return err
		}
		select {
		case c.responses <- message:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func grpcStatus(resp *http.Response) error {
	get := func(name string) string { return cmp.Or(resp.Trailer.Get(name), resp.Header.Get(name)) }
	if get("Grpc-Status") == "0" {
		return nil
	}
	status, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(get("Grpc-Status-Details-Bin"), "="))
	if detail := protoBytes(status).get(3).get(2); detail != nil { // google.rpc.Status.details, then Any.value
		return detail.asError()
	}
	return fmt.Errorf("HTTP %d, gRPC status %q: %s", resp.StatusCode, get("Grpc-Status"), get("Grpc-Message"))
}

// send ignores errors: a call that has ended reports the reason in err.
func (c *grpcCall) send(m protoBytes) {
	c.requests.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(m))), m...))
}

// finish closes the send side, and returns the remaining responses.
func (c *grpcCall) finish() (responses []protoBytes, err error) {
	c.requests.Close()
	for m := range c.responses {
		responses = append(responses, m)
	}
	return responses, c.err
}

func (r outgoingRecord) asProto(topic string) protoBytes {
	return protoBytes{}.withText(1, topic).withText(7, r.key).withText(8, r.value)
}

// setAcknowledgement decodes an Acknowledgement.
func (r *produceCall) setAcknowledgement(m protoBytes) {
	if failure := m.get(6); failure != nil {
		r.fail(int(m.integer(1)), failure.asError())
	} else {
		r.acknowledge(int(m.integer(1)), int32(m.integer(3)), m.integer(4))
	}
}

func produceByGRPC(ctx context.Context, r *produceCall) error {
	request := protoBytes{}.withText(1, r.topic)
	for _, record := range r.records {
		request = request.withBytes(2, record.asProto(""))
	}
	call := startGRPC(ctx, r.node.admin, "Produce")
	call.send(request)
	responses, err := call.finish()
	for _, response := range responses {
		for _, m := range response.all(1) {
			r.setAcknowledgement(m)
		}
	}
	return err
}

func produceByGRPCStream(ctx context.Context, r *produceCall) error {
	call := startGRPC(ctx, r.node.admin, "ProduceStream")
	for _, record := range r.records {
		call.send(record.asProto(r.topic))
	}
	responses, err := call.finish()
	for _, m := range responses {
		r.setAcknowledgement(m)
	}
	return err
}

func produceByGRPCBatches(ctx context.Context, r *produceCall) error {
	request := protoBytes{}.withText(1, r.topic)
	for _, record := range r.records {
		request = request.withBytes(3, protoBytes{}.withText(3, record.key).withText(4, record.value))
	}
	call := startGRPC(ctx, r.node.admin, "ProduceBatches")
	call.send(request)
	responses, err := call.finish()
	for _, response := range responses {
		partitions := response.packed(2)
		for i, offset := range response.packed(3) {
			if offset >= 0 {
				r.acknowledge(i, int32(partitions[i]), offset)
			}
		}
		for _, m := range response.all(4) {
			r.setAcknowledgement(m)
		}
	}
	return err
}

// subscribeByGRPC starts Consume. options has the fields that select the delivery.
func subscribeByGRPC(m *deliveryMember, options protoBytes) *grpcCall {
	call := startGRPC(m.ctx, m.pickNode().admin, "Consume")
	call.send(options.withText(1, m.group).withText(2, m.topic).withText(3, m.from).withText(4, m.instanceID))
	return call
}

// handleGRPC passes a ConsumeResponse to the application, except for a cursor.
func handleGRPC(m *deliveryMember, response protoBytes) {
	if record := response.get(1); record != nil {
		m.process(int32(record.integer(2)), record.integer(3), string(record.get(8)))
	}
	for field, kind := range map[int]deliveryKind{3: memberAssigned, 5: memberRevoked} {
		for _, o := range response.get(field).all(1) {
			m.record(deliveryEvent{kind: kind, partition: int32(o.integer(2)), offset: o.integer(3)})
		}
	}
	if s := response.get(7); s != nil {
		m.skipped(int32(s.integer(2)), s.integer(3), s.integer(4), string(s.get(5)))
	}
}

// commitByGRPC confirms the processed records by their offsets.
func commitByGRPC(m *deliveryMember, call *grpcCall) {
	var request protoBytes
	for partition, next := range m.confirm() {
		request = request.withBytes(10, protoBytes{}.withText(1, m.topic).withInt(2, int64(partition)).withInt(3, next))
	}
	if request != nil {
		call.send(request)
	}
}

func leaveByGRPC(m *deliveryMember, call *grpcCall) error {
	commitByGRPC(m, call)
	responses, err := call.finish()
	for _, response := range responses {
		if response.get(7) != nil {
			handleGRPC(m, response)
		}
	}
	return err
}

func consumeAcknowledged(m *deliveryMember) error {
	call := subscribeByGRPC(m, protoBytes{}.withText(11, "acknowledged").withInt(12, deliveryWindow).withInt(14, deliveryTimeoutSeconds))
	for {
		select {
		case response, ok := <-call.responses:
			if !ok {
				return cmp.Or(call.err, io.EOF)
			}
			handleGRPC(m, response)
			if cursor := response.get(2); cursor != nil {
				m.confirm()
				call.send(protoBytes{}.withBytes(13, cursor))
			}
		case <-m.leaving:
			return leaveByGRPC(m, call)
		}
	}
}

// consumeWithManualCommit commits several times a second.
func consumeWithManualCommit(m *deliveryMember) error {
	call := subscribeByGRPC(m, protoBytes{}.withInt(9, 1))
	commit := time.NewTicker(200 * time.Millisecond)
	defer commit.Stop()
	for {
		select {
		case response, ok := <-call.responses:
			if !ok {
				return m.skippedIfOutOfRange(cmp.Or(call.err, io.EOF))
			}
			handleGRPC(m, response)
		case <-commit.C:
			commitByGRPC(m, call)
		case <-m.leaving:
			return m.skippedIfOutOfRange(leaveByGRPC(m, call))
		}
	}
}

// consumeUnacknowledged cannot confirm to the server. The history counts a record as confirmed once it is processed.
func consumeUnacknowledged(m *deliveryMember) error {
	call := subscribeByGRPC(m, protoBytes{}.withText(11, "at-most-once"))
	for {
		select {
		case response, ok := <-call.responses:
			if !ok {
				return cmp.Or(call.err, io.EOF)
			}
			handleGRPC(m, response)
			m.confirm()
		case <-m.leaving:
			return errDisconnected
		}
	}
}
