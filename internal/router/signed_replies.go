package router

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
)

// # Signed reply subjects
//
// Two kinds of messages get a reply subject that leads back to this node, and contains their own:
//
//	_R_.<node or inbox>.~<signature>[<account in hex>].<reply subject>
//
// A user's inbox may lie within the subjects of a stream that the user may not write. This node
// then gives the answers to all subscribers but streams. And the ack of a delivery to a service of
// another account has to return to the account that the subject names, however long the job takes.
//
// The signature spares this node a table. Others cannot check it, and users can type the rest. So
// a message on such a subject reaches no subscriber but this node (Sub.answers).

const (
	signatureMark   = ".~"
	signatureLength = 16
)

// GuardAnswers returns a copy of m with such a reply subject, if Authorize has asked for that.
func (r *Router) GuardAnswers(acc *account.Account, m *Msg) *Msg {
	if !m.UnstoredAnswers {
		return m
	}
	im, reply, out := r.importing, string(Unmarked(m.Reply)), *m
	out.UnstoredAnswers, out.Reply = false, nil
	im.mu.Lock()
	err := r.listenToAnswers(acc)
	im.mu.Unlock()
	if err != nil {
		return &out
	}
	prefix := im.replies.prefix
	if im.env.Many(m.Route(), m.Payload) {
		prefix = cmp.Or(im.pulls.prefixFor(acc, acc, reply), prefix)
	}
	out.Reply = im.signed(prefix, acc.Name(), "", reply)
	return &out
}

// signed returns the subject on which answers in the account in go to a reply subject. to is the
// account of that subject, if it is another one.
func (im *importing) signed(prefix, in, to, reply string) []byte {
	return []byte(strings.TrimSuffix(prefix, ".") + signatureMark + im.sign(in, hex.EncodeToString([]byte(to)), reply) + "." + reply)
}

func (im *importing) sign(in, hexTo, reply string) string {
	mac := hmac.New(sha256.New, im.secret)
	mac.Write([]byte(in + " " + hexTo + " " + reply))
	return hex.EncodeToString(mac.Sum(nil))[:signatureLength] + hexTo
}

// verify undoes signed. reply is empty unless this node has signed the subject.
func (im *importing) verify(in, subj string) (to, reply string) {
	signature, reply := splitSigned(subj)
	if len(signature) < signatureLength || !hmac.Equal([]byte(signature), []byte(im.sign(in, signature[signatureLength:], reply))) {
		return "", ""
	}
	name, _ := hex.DecodeString(signature[signatureLength:]) // this node has encoded it
	return string(name), reply
}

// splitSigned returns empty strings for a subject that lacks the form of a signed one.
func splitSigned(subj string) (signature, reply string) {
	if !strings.HasPrefix(subj, replyPrefix) {
		return "", ""
	}
	_, signed, _ := strings.Cut(subj, signatureMark)
	signature, reply, _ = strings.Cut(signed, ".")
	return signature, reply
}

func isSigned(subj []byte) bool {
	_, reply := splitSigned(base.View(subj))
	return reply != ""
}

// PermitsAnswer reports whether a user may publish to a subject, given checks of the user's
// permissions and of their deny rules. For a signed subject, the reply subject in it decides. An
// ack for another account that is not denied may also be permitted as any answer to that account
// is, by a rule for _R_.
func PermitsAnswer(subj []byte, permits func([]byte) bool, denies func(string) bool) bool {
	_, reply := splitSigned(base.View(subj))
	if reply == "" {
		return permits(subj)
	}
	if !isSignedAck(base.View(subj)) {
		return permits(subj[len(subj)-len(reply):])
	}
	ack := Unsigned(reply)
	return !denies(ack) && (permits(subj) || permits(subj[len(subj)-len(ack):]))
}

// Unsigned returns the ack within a signed subject for another account, or else the subject.
func Unsigned(subj string) string {
	for isSignedAck(subj) { // a delivery may pass several imports
		_, subj = splitSigned(subj)
	}
	return subj
}

// isSignedAck reports whether a subject has the form of a signed one for another account.
func isSignedAck(subj string) bool {
	signature, reply := splitSigned(subj)
	return reply != "" && len(signature) > signatureLength
}

// returnAck brings an ack back to the account to, while that imports from the account of the
// workers.
func (r *Router) returnAck(workers *account.Account, to, ack string, from Source, m *Msg) {
	consumers := r.named(to).aliased.Load()
	fromWorkers := func(im *account.ServiceImport) bool { return im.From.Name() == workers.Name() }
	if consumers != nil && slices.ContainsFunc(consumers.ServiceImports(), fromWorkers) {
		r.answerAlong(&replyRoute{in: workers, to: consumers, subject: ack, threshold: config.DefaultThreshold}, from, m)
	}
}
