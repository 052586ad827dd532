package resources

import (
	"context"
	"sync"

	corev1 "k8s.io/api/core/v1"
)

// Values of spec.authentication.type.
const (
	typeSCRAM       = "scram-sha-512"
	typeTLS         = "tls"
	typeTLSExternal = "tls-external"
)

type userSpec struct {
	Authentication struct {
		Type     string `json:"type"` // empty: the user logs in by other means, such as OAuth
		Password *struct {
			ValueFrom struct {
				SecretKeyRef corev1.SecretKeySelector `json:"secretKeyRef"`
			} `json:"valueFrom"`
		} `json:"password"`
		// These belong to the type tls, which has its own condition.
		ValidityDays int `json:"validityDays"`
		RenewalDays  int `json:"renewalDays"`
	} `json:"authentication"`
	Authorization *struct {
		Type string    `json:"type"`
		ACLs []aclRule `json:"acls"`
	} `json:"authorization"`
	Quotas   quotaSpec `json:"quotas"`
	Template struct {
		Secret struct {
			Metadata secretMetadata `json:"metadata"`
		} `json:"secret"`
	} `json:"template"`
}

// user is a validated spec.
type user struct {
	userSpec
	name   string // of the principal
	acls   []acl
	quotas map[string]float64
}

// users is the handler for KafkaUser.
type users struct {
	*reconciler
	passwords sync.Map // of appliedPassword, by user name
}

// target is the same for NAME and CN=NAME, because both use the Secret NAME.
func (*users) target(r *resource) string { return r.GetName() }

func parseUser(r *resource) (*user, error) {
	u := &user{name: r.GetName()}
	if err := r.decodeSpec(&u.userSpec); err != nil {
		return nil, err
	}
	switch u.Authentication.Type {
	case "", typeSCRAM:
	case typeTLS, typeTLSExternal:
		u.name = "CN=" + u.name
	default:
		return nil, notReady(reasonNotSupported, "The authentication type %q is not supported. Use %s or %s.", u.Authentication.Type, typeSCRAM, typeTLSExternal)
	}
	if p := u.Authentication.Password; p != nil {
		if ref := p.ValueFrom.SecretKeyRef; u.Authentication.Type != typeSCRAM || ref.Name == "" || ref.Key == "" {
			return nil, notReady(reasonInvalidSpec, "spec.authentication.password needs the type %s, and valueFrom.secretKeyRef with a name and a key.", typeSCRAM)
		}
	}
	var err error
	if u.Authorization != nil {
		if u.Authorization.Type != "simple" {
			return nil, notReady(reasonNotSupported, "The authorization type %q is not supported. Use simple.", u.Authorization.Type)
		}
		if u.acls, r.warnings, err = parseACLs(u.Authorization.ACLs); err != nil {
			return nil, err
		}
	}
	u.quotas, err = u.Quotas.limits()
	return u, err
}

// apply sets the password last, so that a new login never works without its DENY rules and quotas, and a missing password never delays a
// revocation.
func (h *users) apply(ctx context.Context, s *session, r *resource) error {
	u, err := parseUser(r)
	if err != nil {
		return err
	}
	if h.reserved(s, u.name) {
		return notReady(reasonReservedUser, "User:%s is a super user, on which the chart or the nodes may depend, and to which ACLs do not apply. Use another name.", u.name)
	}
	if u.Authorization != nil && !s.authorizes() {
		return notReady(reasonAuthorizationDisabled, "The cluster has no authorizer, so the user would have all rights. Enable sasl in the chart, or remove spec.authorization.")
	}
	if err := h.record(ctx, s, r, u.name); err != nil {
		return err
	}
	if u.Authentication.Type == "" {
		if err := h.removePassword(ctx, s, u.name, scramSHA512); err != nil {
			return err
		}
	}
	if err := setACLs(ctx, s, u.name, u.acls); err != nil {
		return err
	}
	if err := setQuotas(ctx, s, u.name, u.quotas); err != nil {
		return err
	}
	if u.Authentication.Type != typeSCRAM {
		if err := h.removeSecret(ctx, r); err != nil {
			return err
		}
		return checkAuthentication(s, u)
	}
	password, err := h.applySecret(ctx, r, u)
	if err != nil {
		return err
	}
	if err := h.setPassword(ctx, s, u.name, password); err != nil {
		return err
	}
	return checkAuthentication(s, u)
}

// record stores the user's name in the status. If a new authentication type has changed the name, it first revokes the previous user.
func (h *users) record(ctx context.Context, s *session, r *resource, name string) error {
	if r.status.Username == name {
		return nil
	}
	if err := h.remove(ctx, s, r); err != nil {
		return err
	}
	r.status.Username = name
	return h.saveStatus(ctx, r)
}

// checkAuthentication reports a user that has been applied, but cannot log in.
func checkAuthentication(s *session, u *user) error {
	switch kind := u.Authentication.Type; {
	case kind == typeTLS:
		return notReady(reasonNotSupported, "The operator does not issue or renew certificates. The ACLs and quotas apply to User:%s. "+
			"Issue the certificate in another way, and use the type %s.", u.name, typeTLSExternal)
	case kind == typeTLSExternal && !s.enabled("ssl.client.auth", "required", "requested"):
		return notReady(reasonAuthenticationDisabled, "The user is configured, but no listener accepts client certificates. Enable mutual TLS in the chart.")
	case kind == typeSCRAM && !s.enabled("sasl.enabled.mechanisms", "SCRAM-SHA-512"):
		return notReady(reasonAuthenticationDisabled, "The user is configured, but no listener accepts SCRAM-SHA-512. Enable sasl in the chart.")
	}
	return nil
}

func (h *users) reserved(s *session, name string) bool { return name == h.User || s.isSuperUser(name) }

func (*users) retainReason(*resource) string { return "" }

// remove revokes the user in the status. The garbage collector deletes the Secret.
func (h *users) remove(ctx context.Context, s *session, r *resource) error {
	name := r.status.Username
	if name != r.GetName() && name != "CN="+r.GetName() {
		return nil
	}
	if h.reserved(s, name) {
		h.event(r, corev1.EventTypeWarning, "Retained", "User:%s was not deleted, because it is a super user.", name)
		return nil
	}
	for _, mechanism := range []int8{scramSHA512, scramSHA256} {
		if err := h.removePassword(ctx, s, name, mechanism); err != nil {
			return err
		}
	}
	if err := setACLs(ctx, s, name, nil); err != nil {
		return err
	}
	return setQuotas(ctx, s, name, nil)
}

// handOver transfers the Secret, so that the password survives, and the ownership, so that the user is revoked even if the spec of the next
// resource never applies.
func (h *users) handOver(ctx context.Context, from, to *resource) error {
	if err := h.transferSecret(ctx, to); err != nil || h.owns(to) {
		return err
	}
	to.status.Username = from.status.Username
	if err := h.saveStatus(ctx, to); err != nil {
		return err
	}
	return h.claim(ctx, to)
}
