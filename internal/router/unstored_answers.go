package router

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"weir/internal/auth/account"
)

// # Answers that no stream may store
//
// A user's inbox may lie within the subjects of a stream that the user may not write. Any server or
// service may answer there, so the request gets a reply subject that leads back to this node:
//
//	_R_.<node or inbox>.~<signature>.<reply subject>
//
// This node gives the answers to all subscribers but streams. The signature spares it a table, and
// keeps others from publishing to any subject in this way.

const signatureMark = ".~"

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
	out.Reply = []byte(strings.TrimSuffix(prefix, ".") + signatureMark + im.sign(acc.Name(), reply) + "." + reply)
	return &out
}

func (im *importing) sign(account, reply string) string {
	mac := hmac.New(sha256.New, im.secret)
	mac.Write([]byte(account + " " + reply))
	return hex.EncodeToString(mac.Sum(nil)[:8])
}

// guarded returns the reply subject within a subject that this node has signed, or "".
func (im *importing) guarded(account, subj string) string {
	_, signed, _ := strings.Cut(subj, signatureMark)
	signature, reply, ok := strings.Cut(signed, ".")
	if !ok || !hmac.Equal([]byte(signature), []byte(im.sign(account, reply))) {
		return ""
	}
	return reply
}

// Unguarded returns the requestor's own reply subject for one of GuardAnswers, and any other
// subject as it is. Permissions apply to the result.
func Unguarded(subj []byte) []byte {
	if !bytes.HasPrefix(subj, []byte(replyPrefix)) {
		return subj
	}
	_, signed, _ := bytes.Cut(subj, []byte(signatureMark))
	if _, reply, ok := bytes.Cut(signed, []byte(".")); ok {
		return reply
	}
	return subj
}
