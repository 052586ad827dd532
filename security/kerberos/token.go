package kerberos

// The GSS-API tokens of Kerberos (RFC 4121, section 4).

import (
	"bytes"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// A context token is an [APPLICATION 0] value with the mechanism's object identifier, a token id and a Kerberos message.
const (
	mechanismOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02" // 1.2.840.113554.1.2.2
	apReqPrefix  = mechanismOID + "\x01\x00"
	apRepPrefix  = mechanismOID + "\x02\x00"
)

const sentByAcceptor = 1 // flag of a wrap token

func parseAPReq(token []byte) (*messages.APReq, error) {
	var outer asn1.RawValue
	if rest, err := asn1.Unmarshal(token, &outer); err != nil || len(rest) > 0 || outer.Class != asn1.ClassApplication || outer.Tag != 0 {
		return nil, errMalformedToken
	}
	body, ok := bytes.CutPrefix(outer.Bytes, []byte(apReqPrefix))
	if !ok {
		return nil, errors.New("the token is not a Kerberos 5 AP-REQ; SPNEGO and NTLM are not supported")
	}
	req := &messages.APReq{}
	if req.Unmarshal(body) != nil {
		return nil, errMalformedToken
	}
	return req, nil
}

// marshalAPRep proves to the client that the server could decrypt its authenticator.
func marshalAPRep(req *messages.APReq, sequence uint32) ([]byte, error) {
	part := messages.EncAPRepPart{CTime: req.Authenticator.CTime, Cusec: req.Authenticator.Cusec, SequenceNumber: int64(sequence)}
	plain, err := marshalTagged(part, asnAppTag.EncAPRepPart)
	if err != nil {
		return nil, err
	}
	encrypted, err := crypto.GetEncryptedData(plain, req.Ticket.DecryptedEncPart.Key, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	body, err := marshalTagged(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: encrypted}, asnAppTag.APREP)
	if err != nil {
		return nil, err
	}
	return asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(apRepPrefix), body...)})
}

func marshalTagged(value any, tag int) ([]byte, error) {
	return asn1.MarshalWithParams(value, fmt.Sprint("application,explicit,tag:", tag))
}

// wrap signs a payload for the client.
func wrap(key types.EncryptionKey, sequence uint32, payload []byte) ([]byte, error) {
	token := gssapi.WrapToken{Flags: sentByAcceptor, SndSeqNum: uint64(sequence), Payload: payload}
	if err := token.SetCheckSum(key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, err
	}
	token.EC = uint16(len(token.CheckSum))
	return token.Marshal()
}

// unwrap verifies a client's wrap token and returns its payload.
func unwrap(key types.EncryptionKey, message []byte) ([]byte, error) {
	if len(message) <= gssapi.HdrLen {
		return nil, errMalformedToken
	}
	// Windows rotates the body to the right, by a count in the header. gokrb5 does not undo that.
	header := message[:gssapi.HdrLen]
	body := message[gssapi.HdrLen:]
	rotation := int(binary.BigEndian.Uint16(header[6:])) % len(body)
	var token gssapi.WrapToken
	if token.Unmarshal(slices.Concat(header, body[rotation:], body[:rotation]), false) != nil {
		return nil, errMalformedToken
	}
	if ok, _ := token.Verify(key, keyusage.GSSAPI_INITIATOR_SEAL); !ok { // its error reveals the correct checksum
		return nil, errors.New("the wrap token has a wrong checksum")
	}
	return token.Payload, nil
}
