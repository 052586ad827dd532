package admin

import (
	"bytes"
	"context"
	"io"
	"math"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rest"
)

// jsonCodec makes Connect and gRPC use the same JSON encoding as /v1.
type jsonCodec struct{}

// Name implements connect.Codec.
func (jsonCodec) Name() string { return connect.CodecNameJSON }

// MarshalWrite implements connect.Codec.
func (jsonCodec) MarshalWrite(_ context.Context, dst io.Writer, msg any) error {
	_, err := dst.Write(api.AppendJSON(nil, msg.(proto.Message)))
	return err
}

// UnmarshalRead implements connect.Codec. The transport has limited src.
func (jsonCodec) UnmarshalRead(ctx context.Context, src io.Reader, msg any) error {
	data, err := readMessage(src)
	if err != nil || len(data) == 0 {
		return err
	}
	if err := budget.Of(ctx).Decode(len(data), budget.JSONElements(data, budget.MaxDepth)); err != nil {
		return err
	}
	return api.ReadJSON(data, msg.(proto.Message))
}

// binaryCodec is the Protobuf codec, with a check of the decoded size before decoding.
type binaryCodec struct{ *connectproto.BinaryCodec }

// UnmarshalRead implements connect.Codec.
func (c binaryCodec) UnmarshalRead(ctx context.Context, src io.Reader, msg any) error {
	data, err := readMessage(src)
	if err != nil {
		return err
	}
	m := msg.(proto.Message)
	if err := budget.Of(ctx).Decode(len(data), budget.ProtoElements(data, m.ProtoReflect().Descriptor(), budget.MaxDepth)); err != nil {
		return err
	}
	return c.UnmarshalOptions.Unmarshal(data, m)
}

// readMessage avoids copying a message that the transport has buffered. The result is valid until the codec returns.
func readMessage(src io.Reader) ([]byte, error) {
	if buffer, ok := src.(*bytes.Buffer); ok {
		return buffer.Next(buffer.Len()), nil
	}
	return io.ReadAll(src)
}

// minCompressedBytes is the minimum size of a response that is compressed, if the client accepts compression.
const minCompressedBytes = 1 << 10

var callOptions = []connecthttp.Option{
	connecthttp.WithCodecs(binaryCodec{connectproto.NewBinaryCodec()}, jsonCodec{}),
	connecthttp.WithReadMaxBytes(rest.MostBytes),
	connecthttp.WithCompressMinBytes(minCompressedBytes),
	connecthttp.WithConditionalOptions(uncompressedBatches),
}

// uncompressedBatches disables compression for the high-throughput calls. gRPC clients usually accept gzip by default, which takes longer
// than the rest of the call.
func uncompressedBatches(call connect.Spec) []connecthttp.Option {
	if call.Procedure == v1.RecordServiceReadBatchesProcedure || call.Procedure == v1.RecordServiceProduceBatchesProcedure {
		return []connecthttp.Option{connecthttp.WithCompressMinBytes(math.MaxInt)}
	}
	return nil
}
