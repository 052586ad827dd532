package controller

import (
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// Wire encoding of the commands forwarded to the active controller, and of their responses (docs/format/commands.md). They are never
// persisted, so a controller can safely reject an unknown command or version.

// commandCodec encodes and decodes one kind of command and its answer. Each function does both: when writing it encodes its argument,
// when reading it returns what it has read.
type commandCodec struct {
	command func(*coder, Command) Command
	answer  func(*coder, any) any
	oldest  uint64 // version that is still read
	newest  uint64
}

func (c commandCodec) versions(oldest, newest uint64) commandCodec {
	c.oldest, c.newest = oldest, newest
	return c
}

// versionOf returns the version in which a command is sent: the oldest version that has all fields that are set, because the active
// controller may run the release before.
func versionOf(c Command) uint64 {
	if r, ok := c.(RegisterBroker); ok && len(r.Unflushed) == 0 {
		switch {
		case r.Previous != nil:
			return 3
		case r.Site.Address != "":
			return 2
		case r.Features != nil:
			return 1
		}
		return 0
	}
	return commandCodecs[commandKind(c)].newest
}

func codecOf[C Command, A any](command func(*coder, *C), answer func(*coder, *A)) commandCodec {
	return commandCodec{
		command: func(c *coder, v Command) Command {
			typed, _ := v.(C)
			command(c, &typed)
			return typed
		},
		answer: func(c *coder, v any) any {
			if answer == nil {
				return nil
			}
			typed, _ := v.(A)
			answer(c, &typed)
			return typed
		},
	}
}

// none stands for the answer of commands that are answered with nil.
type none struct{}

// commandCodecs has the codec of each kind of command. The index is the kind, which never changes; 0 is not used.
var commandCodecs = []commandCodec{
	{},
	codecOf(codeCreateCluster, (*coder).str),
	codecOf[TakeOver, none](func(*coder, *TakeOver) {}, nil),
	codecOf(codeRegisterBroker, func(c *coder, a *RegisterBrokerAnswer) { c.int64(&a.Epoch) }).versions(0, 4),
	codecOf[UnfenceBroker, none](codeUnfenceBroker, nil),
	codecOf(codeBrokerHeartbeat, codeBrokerHeartbeatAnswer),
	codecOf[UnregisterBroker, none](func(c *coder, v *UnregisterBroker) { c.int32(&v.ID) }, nil),
	codecOf(codeCreateTopics, codeCreateTopicsAnswer),
	codecOf(codeDeleteTopics, codeDeleteTopicsAnswer),
	codecOf(codeCreatePartitions, codeCreatePartitionsAnswer),
	codecOf(codeAllocateProducerIDs, codeAllocateProducerIDsAnswer),
	codecOf(codeChangeConfigs, codeChangeConfigsAnswer),
	codecOf(codeAlterPartition, codeAlterPartitionAnswer),
	codecOf[UpdateFeatures, none](codeUpdateFeatures, nil).versions(1, 1),
	codecOf(codeElectLeaders, codeElectLeadersAnswer),
	codecOf[FenceBroker, none](codeFenceBroker, nil),
	codecOf[ReplicasDamaged, none](codeReplicasDamaged, nil),
	codecOf(codeCreateACLs, codeCreateACLsAnswer),
	codecOf(codeDeleteACLs, codeDeleteACLsAnswer),
	codecOf(codeAlterScram, codeAlterScramAnswer),
	codecOf(codeCreateToken, codeToken),
	codecOf(codeRenewToken, (*coder).int64),
	codecOf(codeExpireToken, (*coder).int64),
	codecOf(codeAlterQuotas, codeAlterQuotasAnswer),
	codecOf(codeAlterReassignments, codeReassignmentAnswers),
	codecOf[AlterQuorum, none](codeAlterQuorum, nil),
	codecOf[AlterLink, none](codeAlterLink, nil),
	codecOf(codeMirrorTopics, codeMirrorTopicsAnswer),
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
	case ReplicasDamaged:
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
	}
	return 0
}

// Repeatable says whether a command has the same effect, and an equivalent answer, when it is decided twice. Only such a command may be
// sent again when it is not known whether the first attempt was committed.
func Repeatable(c Command) bool {
	switch c.(type) {
	case CreateCluster, RegisterBroker, UnfenceBroker, BrokerHeartbeat, AllocateProducerIDs, FenceBroker, ReplicasDamaged, BindStore, SwapWriterToken,
		ReportLogs, SwapWarehouseToken, BindIcebergTable, BindWarehouse, PreviewUncleanElections, ReportSlowReplicas:
		return true
	}
	return false
}

// EncodeCommand appends a command's bytes to dst.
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

// DecodeCommand reads a command; it doesn't refer to data. Errors: UNSUPPORTED_VERSION for one that this version does not
// know, INVALID_REQUEST.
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

// EncodeAnswer appends to dst the bytes of what a command was answered with.
func EncodeAnswer(dst []byte, to Command, value any) []byte {
	c := &coder{buf: dst}
	commandCodecs[commandKind(to)].answer(c, value)
	return c.buf
}

// DecodeAnswer reads the answer to a command that was encoded before. Errors are ErrUnreadable.
func DecodeAnswer(to Command, data []byte) (any, error) {
	c := &coder{buf: data, reading: true}
	v := commandCodecs[commandKind(to)].answer(c, nil)
	return v, c.end()
}

// EncodeError appends an error's bytes: its Kafka code and the message that clients see.
func EncodeError(dst []byte, err error) []byte {
	c := &coder{buf: dst}
	codeError(c, &err)
	return c.buf
}

// DecodeError reads an error. The second result says what is wrong with the bytes.
func DecodeError(data []byte) (result, bad error) {
	c := &coder{buf: data, reading: true}
	codeError(c, &result)
	return result, c.end()
}

// end is the error of a reading that must have used all bytes.
func (c *coder) end() error {
	if c.err == nil && len(c.buf) > 0 {
		c.fail("end")
	}
	return c.err
}

// codeError carries what a client is told: code and message. An error without a code becomes UNKNOWN_SERVER_ERROR.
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
