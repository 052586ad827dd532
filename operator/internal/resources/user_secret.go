package resources

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	passwordKey = "password"
	jaasKey     = "sasl.jaas.config"

	// kindLabel marks the Secrets that an operator wrote.
	kindLabel        = "streambus.io/kind"
	strimziKindLabel = "strimzi.io/kind"
	// These annotations list the labels and annotations that came from the resource. Those of other tools stay.
	appliedLabels      = "streambus.io/applied-labels"
	appliedAnnotations = "streambus.io/applied-annotations"

	// secretIndex finds the users that read or write a Secret.
	secretIndex = "secret"
)

// trackingLabels are not copied to the Secret: a GitOps tool would prune it as an object that is missing from the repository.
var trackingLabels = []string{"app.kubernetes.io/", "argocd.argoproj.io/", "applyset.kubernetes.io/", "kustomize.toolkit.fluxcd.io/", "helm.toolkit.fluxcd.io/"}

var jaasEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

type secretMetadata struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

func secretNames(r *resource) []string {
	source, _, _ := unstructured.NestedString(r.Object, "spec", "authentication", "password", "valueFrom", "secretKeyRef", "name")
	if source == "" {
		return []string{r.GetName()}
	}
	return []string{r.GetName(), source}
}

// readSecret returns nil if the Secret does not exist.
func (h *users) readSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	if err := h.api.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: name}, secret); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return secret, nil
}

// ownsSecret reports whether this operator or Strimzi's wrote the Secret for r, or for an earlier resource of that name. The labels count
// too, because backup tools and kubectl delete --cascade=orphan remove owner references.
func (h *users) ownsSecret(r *resource, secret *corev1.Secret) bool {
	if slices.ContainsFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == r.GetUID() }) {
		return true
	}
	if slices.ContainsFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind != userKind || o.Name != r.GetName() }) {
		return false
	}
	labels := secret.Labels
	if labels[kindLabel] == userKind {
		return labels[clusterLabel] == h.Cluster
	}
	return labels[strimziKindLabel] == userKind && h.StrimziCluster != "" && labels[strimziClusterLabel] == h.StrimziCluster
}

// applySecret returns the user's password, after storing it in the Secret that has the name of the resource.
func (h *users) applySecret(ctx context.Context, r *resource, u *user) (string, error) {
	r.status.Secret = ""
	password, err := h.requestedPassword(ctx, u)
	if err != nil {
		return "", err
	}
	current, err := h.readSecret(ctx, r.GetName())
	if err != nil {
		return "", err
	}
	next := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: h.Namespace, Name: r.GetName()}}
	switch {
	case current == nil:
	case h.ownsSecret(r, current):
		next = current.DeepCopy()
	case password != "" && u.Authentication.Password.ValueFrom.SecretKeyRef.Name == current.Name:
		r.status.Secret = current.Name
		r.warnings = append(r.warnings, fmt.Sprintf("The Secret %s provides the password, so the operator adds neither %s nor spec.template to it.", current.Name, jaasKey))
		return password, nil
	default:
		return "", notReady(reasonSecretConflict, "The Secret %s exists, and does not belong to this user. Delete it, or name it in spec.authentication.password.valueFrom.",
			current.Name)
	}
	if password == "" {
		password = string(next.Data[passwordKey])
	}
	if password == "" {
		password = rand.Text()
	}
	h.fillSecret(next, r, u, password)
	if current == nil {
		err = h.api.Create(ctx, next)
	} else if !equality.Semantic.DeepEqual(current, next) {
		err = h.api.Update(ctx, next)
	}
	if err != nil {
		return "", err
	}
	r.status.Secret = next.Name
	return password, nil
}

// requestedPassword returns the password of valueFrom, or "" if the spec has none. As in Strimzi, it is required even if marked optional.
func (h *users) requestedPassword(ctx context.Context, u *user) (string, error) {
	if u.Authentication.Password == nil {
		return "", nil
	}
	ref := u.Authentication.Password.ValueFrom.SecretKeyRef
	source, err := h.readSecret(ctx, ref.Name)
	if err != nil {
		return "", err
	}
	if source == nil || len(source.Data[ref.Key]) == 0 {
		return "", notReady(reasonPasswordMissing, "Create the Secret %s with a password in the key %s.", ref.Name, ref.Key)
	}
	return string(source.Data[ref.Key]), nil
}

func (h *users) fillSecret(secret *corev1.Secret, r *resource, u *user, password string) {
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	secret.Data[passwordKey] = []byte(password)
	secret.Data[jaasKey] = fmt.Appendf(nil, `org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";`,
		u.name, jaasEscaper.Replace(password))
	setOwner(secret, r)

	template := u.Template.Secret.Metadata
	labels := r.GetLabels() // a copy, with at least the cluster's label
	maps.DeleteFunc(labels, func(key, _ string) bool {
		return slices.ContainsFunc(trackingLabels, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})
	maps.Copy(labels, template.Labels)
	labels[kindLabel] = userKind
	labels[clusterLabel] = h.Cluster
	if secret.Labels == nil {
		secret.Labels = map[string]string{}
	}
	if secret.Annotations == nil {
		secret.Annotations = map[string]string{}
	}
	replace := func(entries, wanted map[string]string, record string) {
		for key := range strings.SplitSeq(secret.Annotations[record], ",") {
			delete(entries, key)
		}
		maps.Copy(entries, wanted)
		secret.Annotations[record] = strings.Join(slices.Sorted(maps.Keys(wanted)), ",")
	}
	replace(secret.Labels, labels, appliedLabels)
	replace(secret.Annotations, template.Annotations, appliedAnnotations)
}

// setOwner makes r the only KafkaUser that owns the Secret.
func setOwner(secret *corev1.Secret, r *resource) {
	others := slices.DeleteFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == userKind })
	secret.OwnerReferences = append(others, metav1.OwnerReference{APIVersion: r.GetAPIVersion(), Kind: userKind, Name: r.GetName(), UID: r.GetUID()})
}

func (h *users) transferSecret(ctx context.Context, to *resource) error {
	secret, err := h.readSecret(ctx, to.GetName())
	if secret == nil || !h.ownsSecret(to, secret) {
		return err
	}
	setOwner(secret, to)
	return h.api.Update(ctx, secret)
}

// retain detaches the Secret from r. Otherwise the garbage collector would delete the only copy of a password that stays valid.
func (h *users) retain(ctx context.Context, r *resource) error {
	secret, err := h.readSecret(ctx, r.GetName())
	if secret == nil {
		return err
	}
	owners := len(secret.OwnerReferences)
	secret.OwnerReferences = slices.DeleteFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == r.GetUID() })
	if len(secret.OwnerReferences) == owners {
		return nil
	}
	return h.api.Update(ctx, secret)
}

// removeSecret deletes the Secret of a user that no longer has a password. A certificate from Strimzi stays, because clients still use it.
func (h *users) removeSecret(ctx context.Context, r *resource) error {
	r.status.Secret = ""
	secret, err := h.readSecret(ctx, r.GetName())
	if secret == nil || !h.ownsSecret(r, secret) || secret.Data[passwordKey] == nil || secret.Data["user.crt"] != nil {
		return err
	}
	if err := h.api.Delete(ctx, secret, client.Preconditions{ResourceVersion: &secret.ResourceVersion}); !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}
