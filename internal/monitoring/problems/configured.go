package problems

import (
	"strings"
)

// Configured is a stream or consumer that is not as this server's configuration says.
type Configured struct {
	Subject
	// Missing says why it does not exist, as a part of a sentence. It is empty if it exists.
	Missing string
	// Deleted means that it has existed, and Refused that the API does not create it. If neither
	// is set, a missing stream waits because its messages may be elsewhere.
	Deleted, Refused bool
	Differences      []string
	// Unnamed means that some differences are in settings that the file leaves out, and Deletes
	// that the update can delete messages.
	Unnamed, Deletes bool
	File             string // the path of the configuration; empty if a program has passed it as text
	// Unfinished means that the stream takes no messages, because it waits for consumers.
	Unfinished bool
	// Error belongs to Missing, or says why the differences cannot be found or applied.
	Error string
	// Meanwhile is a sentence about a consumer's stream, if that waits for its consumers.
	Meanwhile string
	// Request and Body are the API request that creates or updates it, or are empty.
	Request, Body string
}

// configured finds the streams and consumers that are not as the configuration says. The problems
// name no server, so that servers with the same file report one problem.
func (s *search) configured(c *Configured) {
	what, file := "Stream "+c.Stream, "the configuration of "+serverName(s.Server)
	if c.Consumer != "" {
		what = "Consumer " + c.Stream + " > " + c.Consumer
	}
	p := Problem{
		Kind: ConfiguredMissing, Severity: Critical, Subject: c.Subject, Title: what + " is missing", Command: requestCommand(c.Request, c.Body),
		Cause: "It is in " + file + ", but " + c.Missing + ".",
	}
	switch {
	case c.Unfinished:
		p.Kind, p.Severity, p.Title = ConfiguredDiffers, Warning, what+" takes no messages"
		p.Cause = "It waits for consumers of the configuration: its own, or the other readers of a work queue that it copies."
		p.Action = "Solve their problems, or remove them from the file and reload. If the file no longer has this stream, add it again or delete the stream."
	case c.Missing == "" && len(c.Differences) == 0:
		p.Kind, p.Severity, p.Title = ConfiguredDiffers, Warning, what+" cannot be compared with "+file
		p.Cause, p.Action = "Its settings are not known: "+c.Error+".", "Correct the file and reload."
	case c.Missing == "":
		p.Kind, p.Severity, p.Title = ConfiguredDiffers, Warning, what+" differs from "+file
		p.Cause = "The server does not change it: " + strings.Join(c.Differences, "; ") + "."
		p.Action, p.Command = c.adviceForDifferences(), c.applyCommand()
		if c.Error != "" {
			p.Cause += " No update can apply the file: " + c.Error + "."
			p.Action = "Correct the file and reload. Or delete it with all that it holds, and reload."
		}
	case c.Refused:
		p.Cause = strings.TrimSpace("It is in " + file + ", but " + c.Missing + ": " + c.Error + ". " + c.Meanwhile)
		p.Action = "Remove the cause, or correct the file and reload. The server keeps trying."
	case c.Deleted:
		p.Severity, p.Command = Warning, c.applyCommand()
		p.Action = "Restore it, or remove it from the file and reload. Or create it anew as a user of the account."
	default:
		p.Detail = c.Error
		p.Action = bringBack + `, such as with "weir backups restore". Only to start without them, create it empty as a user of the account. ` +
			"If the backups are those of another cluster that still runs, give this one a folder of its own instead, and reload."
	}
	s.add(p)
}

const bringBack = "Bring its messages back first"

// AwaitsMessages reports whether the problem is a missing stream whose messages may be elsewhere.
func (p *Problem) AwaitsMessages() bool {
	return p.Kind == ConfiguredMissing && strings.HasPrefix(p.Action, bringBack)
}

func (c *Configured) adviceForDifferences() string {
	advice := "Correct the file and reload."
	if c.Unnamed {
		advice += " Add the settings that it does not name, with null for a default."
	}
	switch {
	case c.Request == "":
		return advice
	case c.Deletes:
		return advice + " Or apply the file as a user of the account, which can delete messages."
	}
	return advice + " Or apply the file as a user of the account."
}

const applyFile = "weir apply -c "

// applyCommand returns the command that applies the file, or "" if that would not help.
func (c *Configured) applyCommand() string {
	if c.File == "" || c.Request == "" {
		return requestCommand(c.Request, c.Body)
	}
	return applyFile + ShellWord(c.File)
}

// maxCommand bounds a command, which cannot be shortened as other texts are.
const maxCommand = 8 << 10

// requestCommand returns the command that sends an API request, or "".
func requestCommand(subject, body string) string {
	if subject == "" || len(body) > maxCommand {
		return ""
	}
	body = strings.ReplaceAll(body, " -- ", ` -\u002d `) // weir status would put its flags there
	flag := ""
	if strings.Contains(subject+body, "{{") { // as in a subject transform
		flag = "--no-templates "
	}
	return "nats request " + flag + ShellWord(subject) + " " + ShellWord(body)
}
