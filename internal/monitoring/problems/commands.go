package problems

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"weir/internal/protocol/api"
)

const setAlarms = "weir alarms"

// withAlarms adds the command weir alarms with some flags.
func (p Problem) withAlarms(flags string) Problem { return p.withCommand(setAlarms, flags) }

// OnlySilences reports whether the problem's command ends the report and leaves the cause.
func (p *Problem) OnlySilences() bool { return strings.HasPrefix(p.Command, setAlarms+" ") }

// withJobs adds the command that lists the consumer's jobs in a state, with their failures.
func (p Problem) withJobs(state string) Problem {
	queue := p.queue()
	isFoundByName := queue != "" && p.Stream == api.QueueStreamPrefix+api.JobToken(queue)
	if isFoundByName && isPrintable(queue) {
		return p.withNames("weir jobs list", "--state "+state, queue)
	}
	return p.withCommand("weir jobs list", "--state "+state)
}

// withCommand adds a command with some flags, for the subject of the problem.
func (p Problem) withCommand(command, flags string) Problem {
	if p.Consumer == "" {
		return p.withNames(command, flags, p.Stream)
	}
	return p.withNames(command, flags, p.Stream, p.Consumer)
}

// withNames adds a command with flags and arguments. It adds none for a name that a terminal would
// not show as it is.
func (p Problem) withNames(command, flags string, args ...string) Problem {
	names := ""
	looksLikeFlag := false
	for _, arg := range args {
		names += " " + ShellWord(arg)
		looksLikeFlag = looksLikeFlag || strings.HasPrefix(arg, "-")
	}
	switch {
	case !isPrintable(names):
	case looksLikeFlag:
		p.Command = command + " " + flags + " --" + names
	default:
		p.Command = command + names + " " + flags
	}
	return p
}

func isPrintable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

// unlessMaySkip adds the advice for losses that are intended.
func (p Problem) unlessMaySkip() Problem {
	p.Action += " If such losses do no harm, set weir.may_skip."
	return p.withAlarms("--may-skip")
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// ShellWord quotes a name for a shell, if it needs that.
func ShellWord(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
