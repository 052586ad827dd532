package security

import (
	"fmt"
	"net/netip"
	"strings"
)

// Client is somebody who has logged in, and the address of the machine that he or she uses: rules may depend on both.
type Client struct {
	Principal Principal
	Address   netip.Addr
	Groups    Groups
}

// groupsHeader begins the text of a client with groups. Releases without groups read it as the type of the principal, and reject the client.
const groupsHeader = "Groups:"

// String returns the form that ParseClient reads, such as "User:alice 10.0.0.7".
func (c Client) String() string {
	text := c.Principal.String() + " " + c.Address.String()
	if c.Groups.Known() {
		return groupsHeader + c.Groups.encode() + "\n" + text
	}
	return text
}

// ParseClient reads the result of Client.String. The name of the principal may have blanks.
func ParseClient(text string) (Client, error) {
	var groups Groups
	if names, ok := strings.CutPrefix(text, groupsHeader); ok {
		names, text, _ = strings.Cut(names, "\n")
		if err := groups.UnmarshalText([]byte(names)); err != nil {
			return Client{}, err
		}
	}
	at := strings.LastIndexByte(text, ' ')
	if at < 0 {
		return Client{}, fmt.Errorf("%q is not a principal and an address", text)
	}
	principal, err := ParsePrincipal(text[:at])
	if err != nil {
		return Client{}, err
	}
	address, err := netip.ParseAddr(text[at+1:])
	return Client{principal, address.Unmap(), groups}, err
}
