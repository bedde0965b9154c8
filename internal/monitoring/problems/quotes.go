package problems

import "regexp"

// HiddenQuote stands for a text of a client where readers have not logged in. The console's page
// looks for it.
const HiddenQuote = "(shown after a login)"

// quote matches from the first quotation mark to the last one, or to the end of a cause that was
// shortened, so no character in a text or a name can end the match early.
var quote = regexp.MustCompile(`(?s)"(.*\.\.\.$|.*")`)

// WithoutQuote returns the problem without the text of a client that it quotes: a worker's reason,
// or the key or tenant of a message. Only the causes of consumers' problems have such texts, always
// in quotation marks. That holds for the reports of older servers, too.
func (p Problem) WithoutQuote() Problem {
	if p.Consumer != "" {
		p.Cause = quote.ReplaceAllLiteralString(p.Cause, HiddenQuote)
	}
	return p
}
