package controller

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Wire encoding of the commands forwarded to the active controller, and of their responses (docs/format/commands.md). They are never
// persisted, so a controller can safely reject an unknown command or version.

// commandCodec encodes and decodes one kind of command and its result. Each function serves both directions: it encodes
// its argument when writing, and returns the decoded value when reading.
type commandCodec struct {
	command func(*coder, Command) Command
	result  func(*coder, any) any
	oldest  uint64 // the oldest version that can still be decoded
	newest  uint64
}

func (c commandCodec) versions(oldest, newest uint64) commandCodec {
	c.oldest, c.newest = oldest, newest
	return c
}

// versionOf returns the version in which a command and its result are sent. Both sides derive it from the command. The result of an ISR
// change is an event's encoding, so its version 1 is used only where the feature level allows protectors.
func versionOf(c Command) uint64 {
	if a, ok := c.(AlterPartition); ok && !slices.ContainsFunc(a.Partitions, func(r AlterPartitionRow) bool { return len(r.Protectors) > 0 }) {
		return 0
	}
	return commandCodecs[commandKind(c)].newest
}

func codecOf[C Command, A any](command func(*coder, *C), result func(*coder, *A)) commandCodec {
	return commandCodec{
		command: func(c *coder, v Command) Command {
			typed, _ := v.(C)
			command(c, &typed)
			return typed
		},
		result: func(c *coder, v any) any {
			if result == nil {
				return nil
			}
			typed, _ := v.(A)
			result(c, &typed)
			return typed
		},
	}
}

// none is the result type of commands whose result is nil.
type none struct{}

// commandCodecs holds the codec of each kind of command. The index is the kind, which never changes. Kind 0 is unused.
var commandCodecs = []commandCodec{
	{},
	codecOf(codeCreateCluster, (*coder).str),
	codecOf[TakeOver, none](func(*coder, *TakeOver) {}, nil),
	// Fallback for release 0.10.0: it sends versions 3 and 4 of a registration that needs no later field.
	codecOf(codeRegisterBroker, func(c *coder, a *RegisterBrokerResult) { c.int64(&a.Epoch) }).versions(3, 5),
	codecOf[UnfenceBroker, none](codeUnfenceBroker, nil),
	codecOf(codeBrokerHeartbeat, codeBrokerHeartbeatResult),
	codecOf[UnregisterBroker, none](func(c *coder, v *UnregisterBroker) { c.int32(&v.ID) }, nil),
	codecOf(codeCreateTopics, codeCreateTopicsResult),
	codecOf(codeDeleteTopics, codeDeleteTopicsResult),
	codecOf(codeCreatePartitions, codeCreatePartitionsResult),
	codecOf(codeAllocateProducerIDs, codeAllocateProducerIDsResult),
	codecOf(codeChangeConfigs, codeChangeConfigsResult),
	codecOf(codeAlterPartition, codeAlterPartitionResult).versions(0, 1),
	codecOf[UpdateFeatures, none](codeUpdateFeatures, nil).versions(1, 1),
	codecOf(codeElectLeaders, codeElectLeadersResult),
	codecOf[FenceBroker, none](codeFenceBroker, nil),
	codecOf[ReplicasCorrupted, none](codeReplicasCorrupted, nil),
	codecOf(codeCreateACLs, codeCreateACLsResult),
	codecOf(codeDeleteACLs, codeDeleteACLsResult),
	codecOf(codeAlterScram, codeAlterScramResult),
	codecOf(codeCreateToken, codeToken),
	codecOf(codeRenewToken, (*coder).int64),
	codecOf(codeExpireToken, (*coder).int64),
	codecOf(codeAlterQuotas, codeAlterQuotasResult),
	codecOf(codeAlterReassignments, codeReassignmentResults),
	codecOf[AlterQuorum, none](codeAlterQuorum, nil),
	codecOf[AlterLink, none](codeAlterLink, nil),
	codecOf(codeMirrorTopics, codeMirrorTopicsResult),
	codecOf[BindStore, none](func(*coder, *BindStore) {}, nil),
	codecOf[SetPendingRole, none](func(c *coder, v *SetPendingRole) {
		c.int32(&v.ID)
		c.str((*string)(&v.Role))
	}, nil),
	codecOf[SwapWriterToken, none](func(c *coder, v *SwapWriterToken) { v.code(c) }, nil),
	codecOf[ReportLogs, none](func(c *coder, v *ReportLogs) { v.code(c) }, nil),
	codecOf[SwapWarehouseToken, none](func(c *coder, v *SwapWarehouseToken) { (*SwapWriterToken)(v).code(c) }, nil),
	codecOf[BindIcebergTable, none](func(c *coder, v *BindIcebergTable) { v.code(c) }, nil),
	codecOf[BindWarehouse, none](func(c *coder, v *BindWarehouse) { c.str(&v.Marker) }, nil),
	codecOf(func(c *coder, v *PreviewUncleanElections) { v.code(c) }, func(c *coder, v *[]ElectionPreview) {
		sliceOf(c, v, func(c *coder, p *ElectionPreview) { p.code(c) })
	}),
	codecOf[ReportSlowReplicas, none](func(c *coder, v *ReportSlowReplicas) { v.code(c) }, nil),
	codecOf[SwapIcebergState, none](func(c *coder, v *SwapIcebergState) { v.code(c) }, nil),
	codecOf[AdvanceUploadEpoch, none](func(c *coder, v *AdvanceUploadEpoch) { v.code(c) }, nil),
	codecOf[AddCatalogKey, none](func(c *coder, v *AddCatalogKey) { v.code(c) }, nil),
	codecOf[ReportOfflineReplicas, none](func(c *coder, v *ReportOfflineReplicas) { (*ReportSlowReplicas)(v).code(c) }, nil),
	codecOf[DismissLosses, none](func(c *coder, v *DismissLosses) { v.code(c) }, nil),
	codecOf(func(c *coder, v *UpdateClaims) { v.code(c) }, func(c *coder, v *[]kafkaproto.TopicPartition) { sliceOf(c, v, codeTopicPartition) }),
	codecOf[EndGrowth, none](func(c *coder, v *EndGrowth) { c.str(&v.Topic) }, nil),
}

// commandKind returns the index of a command in commandCodecs, or 0 if it has none.
func commandKind(c Command) uint64 {
	switch c.(type) {
	case CreateCluster:
		return 1
	case TakeOver:
		return 2
	case RegisterBroker:
		return 3
	case UnfenceBroker:
		return 4
	case BrokerHeartbeat:
		return 5
	case UnregisterBroker:
		return 6
	case CreateTopics:
		return 7
	case DeleteTopics:
		return 8
	case CreatePartitions:
		return 9
	case AllocateProducerIDs:
		return 10
	case ChangeConfigs:
		return 11
	case AlterPartition:
		return 12
	case UpdateFeatures:
		return 13
	case ElectLeaders:
		return 14
	case FenceBroker:
		return 15
	case ReplicasCorrupted:
		return 16
	case CreateACLs:
		return 17
	case DeleteACLs:
		return 18
	case AlterScramCredentials:
		return 19
	case CreateToken:
		return 20
	case RenewToken:
		return 21
	case ExpireToken:
		return 22
	case AlterQuotas:
		return 23
	case AlterReassignments:
		return 24
	case AlterQuorum:
		return 25
	case AlterLink:
		return 26
	case MirrorTopics:
		return 27
	case BindStore:
		return 28
	case SetPendingRole:
		return 29
	case SwapWriterToken:
		return 30
	case ReportLogs:
		return 31
	case SwapWarehouseToken:
		return 32
	case BindIcebergTable:
		return 33
	case BindWarehouse:
		return 34
	case PreviewUncleanElections:
		return 35
	case ReportSlowReplicas:
		return 36
	case SwapIcebergState:
		return 37
	case AdvanceUploadEpoch:
		return 38
	case AddCatalogKey:
		return 39
	case ReportOfflineReplicas:
		return 40
	case DismissLosses:
		return 41
	case UpdateClaims:
		return 42
	case EndGrowth:
		return 43
	}
	return 0
}

// Repeatable reports whether a command is idempotent: executing it twice has the same effect and an equivalent result.
// Only such a command may be retried when it is unknown whether the first attempt was committed.
func Repeatable(c Command) bool {
	switch c.(type) {
	case CreateCluster, RegisterBroker, UnfenceBroker, BrokerHeartbeat, AllocateProducerIDs, FenceBroker, ReplicasCorrupted, BindStore, SwapWriterToken,
		ReportLogs, SwapWarehouseToken, BindIcebergTable, BindWarehouse, PreviewUncleanElections, ReportSlowReplicas, SwapIcebergState,
		AdvanceUploadEpoch, AddCatalogKey, ReportOfflineReplicas, DismissLosses, UpdateClaims:
		return true
	}
	return false
}

// EncodeCommand appends the encoded command to dst.
func EncodeCommand(dst []byte, v Command) ([]byte, error) {
	kind := commandKind(v)
	if kind == 0 {
		return dst, fmt.Errorf("controller: %T can't be sent", v)
	}
	version := versionOf(v)
	c := &coder{buf: dst, version: version}
	c.uvarint(&kind)
	c.uvarint(&version)
	commandCodecs[kind].command(c, v)
	return c.buf, nil
}

// DecodeCommand decodes a command, which does not alias data.
//
// Errors: UNSUPPORTED_VERSION for a kind or version that this release does not support; INVALID_REQUEST for malformed
// data.
func DecodeCommand(data []byte) (Command, error) {
	var kind, version uint64
	c := &coder{buf: data, reading: true}
	c.uvarint(&kind)
	c.uvarint(&version)
	if c.err == nil && (kind == 0 || kind >= uint64(len(commandCodecs)) || version < commandCodecs[kind].oldest || version > commandCodecs[kind].newest) {
		return nil, kafkaproto.ErrUnsupportedVersion.With("the active controller runs a release that does not support version %d of command %d", version, kind)
	}
	c.version = version
	var v Command
	if c.err == nil {
		v = commandCodecs[kind].command(c, nil)
	}
	if err := c.end(); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	return v, nil
}

// EncodeResult appends the encoded result of a command to dst.
func EncodeResult(dst []byte, to Command, value any) []byte {
	c := &coder{buf: dst, version: versionOf(to)}
	commandCodecs[commandKind(to)].result(c, value)
	return c.buf
}

// DecodeResult decodes the result of a command that EncodeCommand has accepted. Errors wrap ErrUnreadable.
func DecodeResult(to Command, data []byte) (any, error) {
	c := &coder{buf: data, reading: true, version: versionOf(to)}
	v := commandCodecs[commandKind(to)].result(c, nil)
	return v, c.end()
}

// EncodeError appends an encoded error to dst: its Kafka error code and the message for clients.
func EncodeError(dst []byte, err error) []byte {
	c := &coder{buf: dst}
	codeError(c, &err)
	return c.buf
}

// DecodeError decodes an error. The second return value is non-nil if the data is malformed.
func DecodeError(data []byte) (result, decodeErr error) {
	c := &coder{buf: data, reading: true}
	codeError(c, &result)
	return result, c.end()
}

// end returns the decoding error. It fails if any bytes are left over.
func (c *coder) end() error {
	if c.err == nil && len(c.buf) > 0 {
		c.fail("end")
	}
	return c.err
}

// codeError encodes or decodes the parts of an error that a client sees: its code and message. An error without a code
// becomes UNKNOWN_SERVER_ERROR.
func codeError(c *coder, err *error) {
	num, message := kafkaproto.Code(*err), kafkaproto.Message(*err)
	c.int16(&num)
	c.optional(&message)
	if !c.reading {
		return
	}
	kind := kafkaproto.ErrorForCode(num)
	switch {
	case kind == nil:
		*err = nil
	case message == nil:
		*err = kind
	default:
		*err = kind.With("%s", *message)
	}
}
