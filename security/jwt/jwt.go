// Package jwt reads the claims of a JSON Web Token. It verifies nothing: security/jwks does. Nodes use it to select the keys for a token and
// to look up claims in a verified one, and the command line uses it to explain why a broker has rejected a token. It does no I/O. Read jwt.go.
package jwt

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// Claims are the payload of a token.
type Claims map[string]any

// Unverified returns the claims of a token, or nil if it is not a JWT.
func Unverified(token string) Claims {
	_, rest, _ := strings.Cut(token, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	var claims Claims
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return nil
	}
	return claims
}

// Get returns a claim, or nil. Dots in the name lead into nested objects, unless they are part of a claim's name, as in a URL.
func (c Claims) Get(name string) any {
	if value, ok := c[name]; ok {
		return value
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if nested, ok := c[name[:i]].(map[string]any); ok {
			if value := Claims(nested).Get(name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}

// Issuer returns the claim iss, or "".
func (c Claims) Issuer() string {
	issuer, _ := c["iss"].(string)
	return issuer
}

// Values returns a claim as text: one value, or the elements of a list. It omits objects.
func (c Claims) Values(name string) []string {
	claim := c.Get(name)
	list, isList := claim.([]any)
	if !isList {
		list = []any{claim}
	}
	var values []string
	for _, element := range list {
		switch v := element.(type) {
		case string:
			values = append(values, v)
		case bool:
			values = append(values, strconv.FormatBool(v))
		case float64:
			values = append(values, strconv.FormatFloat(v, 'f', -1, 64))
		}
	}
	return values
}
