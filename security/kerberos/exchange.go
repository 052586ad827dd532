package kerberos

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/types"
)

// Exchange is the server's side of one authentication (RFC 4752, section 3.2):
//
//  1. The client sends an AP-REQ with its ticket and an authenticator.
//  2. If it asked for mutual authentication, the server sends an AP-REP, and the client an empty message.
//  3. The server offers its security layers in a wrap token. Like Kafka it offers none: TLS protects connections.
//  4. The client sends its choice and an authorization id in a wrap token.
type Exchange struct {
	// Client and Expires are set when the ticket is decrypted. The client is authenticated only after Step has returned done.
	Client  Name
	Expires time.Time // from when the ticket is rejected

	acceptor   *Acceptor
	state      exchangeState
	key        types.EncryptionKey // of the wrap tokens
	serviceKey types.EncryptionKey // which decrypted the ticket
	sequence   uint32
}

type exchangeState int

const (
	awaitingTicket exchangeState = iota
	awaitingEmptyMessage
	awaitingChoice
	finished
)

// noSecurityLayer is a bit in the first byte of the offer and the choice. Three bytes of buffer size follow.
const noSecurityLayer = 1

// Begin starts an authentication.
func (a *Acceptor) Begin() *Exchange { return &Exchange{acceptor: a} }

// Step takes the client's next message and returns the response. The last message has none. An error ends the exchange.
func (e *Exchange) Step(now time.Time, message []byte) (response []byte, done bool, err error) {
	defer recoverAs(errMalformedToken, &err)
	state := e.state
	e.state = finished // unless the step succeeds
	switch {
	case state == awaitingTicket:
		response, err = e.acceptTicket(now, message)
	case state == awaitingEmptyMessage && len(message) == 0:
		response, err = e.offer()
	case state == awaitingChoice:
		err = e.checkChoice(message)
		done = err == nil
	default:
		err = errors.New("unexpected GSSAPI message")
	}
	return response, done, err
}

// Check returns an error once the key that decrypted the ticket has left the keytab, which is the only revocation that a service can see.
// current may have replaced the acceptor that began the exchange. Check is safe for concurrent use after the exchange.
func (e *Exchange) Check(now time.Time, current *Acceptor) error {
	if !current.hasKey(now, e.serviceKey) {
		return errors.New("the key of the Kerberos ticket was removed from the keytab")
	}
	return nil
}

func (e *Exchange) acceptTicket(now time.Time, message []byte) ([]byte, error) {
	req, err := parseAPReq(message)
	if err != nil {
		return nil, err
	}
	if e.serviceKey, err = e.acceptor.decryptTicket(&req.Ticket); err != nil {
		return nil, err
	}
	ticket := &req.Ticket.DecryptedEncPart
	e.Client = Name{ticket.CName.NameString, ticket.CRealm}
	e.Expires = ticket.EndTime.Add(e.acceptor.o.ClockSkew)
	if err := e.acceptor.verify(now, req); err != nil {
		return nil, err
	}
	e.key = ticket.Key
	if subkey := req.Authenticator.SubKey; len(subkey.KeyValue) > 0 {
		if err := checkEncryptionType("the subkey", subkey.KeyType); err != nil {
			return nil, err
		}
		e.key = subkey
	}
	// Without an AP-REP, both directions start at the client's sequence number. With one, any number will do.
	e.sequence = uint32(req.Authenticator.SeqNumber)
	if req.APOptions.At(flags.APOptionMutualRequired) == 0 {
		return e.offer()
	}
	response, err := marshalAPRep(req, e.sequence)
	if err == nil {
		e.state = awaitingEmptyMessage
	}
	return response, err
}

func (e *Exchange) offer() ([]byte, error) {
	token, err := wrap(e.key, e.sequence, []byte{noSecurityLayer, 0, 0, 0})
	if err == nil {
		e.state = awaitingChoice
	}
	return token, err
}

func (e *Exchange) checkChoice(message []byte) error {
	choice, err := unwrap(e.key, message)
	switch {
	case err != nil:
		return err
	case len(choice) < 4:
		return errMalformedToken
	case choice[0]&noSecurityLayer == 0:
		return errors.New("the client requires a SASL security layer: use SASL_SSL instead")
	}
	// The authorization id never decides the principal. Clients send nothing, their own name, or the service's name as SERVICE@HOST.
	id := strings.TrimRight(string(choice[4:]), "\x00")
	for _, accepted := range []string{"", e.Client.String(), e.Client.withoutRealm(), strings.Join(e.acceptor.o.Principal.Components, "@")} {
		if strings.EqualFold(id, accepted) {
			return nil
		}
	}
	return fmt.Errorf("the authorization id %.200q differs from the client's principal", id)
}
