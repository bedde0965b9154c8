package problems

import "regexp"

// HiddenQuote stands for a text of a client where readers have not logged in. The console's page
// looks for it.
const HiddenQuote = "(shown after a login)"

// quote matches from the first quotation mark to the last one, or to the end of a cause that was
// shortened, so no character in a text or a name can end the match early.
var quote = regexp.MustCompile(`(?s)"(.*\.\.\.$|.*")`)

// WithoutQuote returns the problem without the text of a client that it quotes: a worker's reason,
// the key or tenant of a message, or a job's ref. Only the problems of consumers and flows have
// such texts, and a cause has them in quotation marks. That holds for the reports of older servers,
// too.
func (p Problem) WithoutQuote() Problem {
	isOfFlow := p.Kind == ChildrenDead || p.Kind == ChildrenGone
	if isOfFlow {
		p.Command = ""
	}
	if p.Consumer != "" || isOfFlow {
		p.Cause = quote.ReplaceAllLiteralString(p.Cause, HiddenQuote)
	}
	return p
}
