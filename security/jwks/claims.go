package jwks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwt"
)

// groups reads a list of names or a single name. A token without the claim says nothing about the groups: providers omit it for
// a user without groups, but also for a client without the mapper, and for a request without the scope.
func (c *Claims) groups(claims jwt.Claims) (security.Groups, error) {
	if c.Groups == "" {
		return security.Groups{}, nil
	}
	if isOmitted(claims, c.Groups) {
		return security.Groups{}, fmt.Errorf("the issuer left the claim %s out of the token: limit it to the groups of this application", c.Groups)
	}
	claim := claims.Get(c.Groups)
	list, isList := claim.([]any)
	if !isList && claim != nil {
		list = []any{claim}
	}
	names := make([]string, len(list))
	for i, element := range list {
		name, ok := element.(string)
		if !ok {
			return security.Groups{}, fmt.Errorf("the token's claim %s is neither a string nor a list of strings", c.Groups)
		}
		names[i] = c.Prefix + name
	}
	groups, err := security.NewGroups(names...)
	if text, isText := claim.(string); isText { // some providers join the names
		var parts []string
		for _, part := range slices.Concat(strings.Split(text, ","), strings.Fields(text)) {
			parts = append(parts, c.Prefix+strings.TrimSpace(part))
		}
		groups = groups.WithDenyOnly(slices.DeleteFunc(parts, func(part string) bool { return part == names[0] })...)
	}
	// With emit_as_roles, Entra ID has the groups in the claim roles, but may still mark their omission under the name groups.
	if claim == nil && (!c.MissingGroupsAreEmpty || isOmitted(claims, "groups")) {
		groups = groups.WithIncomplete(true)
	}
	return groups, err
}

// isOmitted reports whether a claim is distributed (OpenID Connect Core 5.6.2), which is how Entra ID marks a list that is too long for a token.
func isOmitted(claims jwt.Claims, name string) bool {
	return claims.Get("_claim_names."+name) != nil || name == "groups" && claims["hasgroups"] != nil
}

// checkRequired applies RequiredClaim to the token of a user. The client learns the names of the claims, but not the values.
func (c *Claims) checkRequired(claims jwt.Claims, user string) error {
	if len(c.RequiredClaim) == 0 {
		return nil
	}
	var names []string
	for _, entry := range c.RequiredClaim {
		name, value, _ := strings.Cut(entry, "=")
		if slices.Contains(claims.Values(name), value) {
			return nil
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return &security.LoginError{
		Reason:    fmt.Sprintf("the token of %.200q matches no entry of sasl.oauthbearer.required.claim (%s)", user, strings.Join(c.RequiredClaim, ",")),
		ForClient: "this account may not log in: the token lacks a required value in claim " + strings.Join(names, " or "),
		User:      user,
	}
}

func checkScope(claim any, required []string) error {
	granted := strings.Fields(strings.Join(texts(claim), " "))
	for _, scope := range required {
		if !slices.Contains(granted, scope) {
			return &security.InsufficientScope{Needed: strings.Join(required, " ")}
		}
	}
	return nil
}
