package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// accessToken returns the bearer token, if any. It renews an OAuth token that is about to expire or equals rejected.
func (c *Client) accessToken(ctx context.Context, rejected string) (string, error) {
	if c.config.Credential == "" {
		return c.config.Token, nil
	}
	if !c.tokenLock.LockContext(ctx) {
		return "", context.Cause(ctx)
	}
	defer c.tokenLock.Unlock()
	if c.token == rejected || !c.clock.Now().Before(c.renewAt) {
		if err := c.renewToken(ctx); err != nil {
			// Not wrapped: the token endpoint's 404 must not be taken for a missing table.
			return "", fmt.Errorf("requesting an OAuth token with iceberg.catalog.credential: %v", err)
		}
	}
	return c.token, nil
}

// renewToken uses the client credentials grant (RFC 6749, section 4.4).
func (c *Client) renewToken(ctx context.Context) error {
	id, secret, _ := strings.Cut(c.config.Credential, ":")
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {id}, "client_secret": {secret}}
	if c.config.Scope != "" {
		form.Set("scope", c.config.Scope)
	}
	endpoint := cmp.Or(c.config.TokenURL, c.config.URL+"/v1/oauth/tokens")
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	body, err := c.send(request)
	var response struct {
		Token     string      `json:"access_token"`
		ExpiresIn json.Number `json:"expires_in"`
		Error     string      `json:"error"`
	}
	malformed := json.Unmarshal(body, &response) != nil
	switch {
	case err != nil && response.Error != "":
		return fmt.Errorf("%w: %.100q", err, c.redact(response.Error, c.token))
	case err != nil:
		return err
	case malformed || response.Token == "":
		return errors.New("the response has no access token")
	}
	lifetime := time.Hour
	if seconds, err := response.ExpiresIn.Int64(); err == nil && seconds < 3600 {
		lifetime = time.Duration(seconds) * time.Second
	}
	c.token = response.Token
	c.renewAt = c.clock.Now().Add(lifetime * 3 / 4)
	return nil
}

// redact removes the secrets that a server may have echoed.
func (c *Client) redact(text, token string) string {
	_, secret, _ := strings.Cut(c.config.Credential, ":")
	for _, s := range []string{token, secret, url.QueryEscape(secret)} {
		if s != "" {
			text = strings.ReplaceAll(text, s, "[redacted]")
		}
	}
	return text
}
