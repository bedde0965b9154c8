package main

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"

	"weir/internal/config"
)

// command is a row of the table from which dispatch, help, suggestions and completion work.
type command struct {
	name string // one word, or two
	// synopsis and summary make its line in the general help, if it has one.
	synopsis, summary string
	// Without usage or run, those of its first word apply. A single word without run is a topic
	// of weir help.
	usage string
	run   func(*environment, []string) error
}

// commands is a function, because some commands read the table.
func commands() []command {
	type e = environment
	return []command{
		{"serve", "[serve] [flags]", "run one server", "", (*e).serve},
		{"dev", "dev [flags]", "run a cluster on this machine", devUsage, (*e).dev},
		{"status", "status [URL]", "list what is wrong in a cluster", statusUsage, (*e).status},
		{"apply", "apply [flags]", "create and change streams as a file says", applyUsage, (*e).apply},
		{"alarms", "alarms STREAM", "say how long messages may wait, or that they may be lost", alarmsUsage, (*e).alarms},
		{"jobs", "jobs [COMMAND]", "show queues; list, retry and cancel jobs", jobsUsage, (*e).jobs},
		{name: "jobs list"}, {name: "jobs show"}, {name: "jobs retry"}, {name: "jobs cancel"}, {name: "jobs remove"},
		{"letters", "letters COMMAND", "list, send back and discard dead letters", lettersUsage, (*e).letters},
		{name: "letters list"}, {name: "letters show"}, {name: "letters send-back"}, {name: "letters discard"},
		{"replay", "replay STREAM", "publish a stream's messages again", replayUsage, (*e).replay},
		{"hold", "hold [SERVER]", "suspend automatic repairs for maintenance", holdUsage, (*e).hold},
		{"upgrade", "upgrade [finish]", "show or finish an upgrade", upgradeUsage, (*e).upgrade},
		{name: "upgrade finish"},
		{"health", "health [URL]", "ask a server whether it is healthy", healthUsage, (*e).health},
		{"scrub", "scrub [flags]", "check or export a stopped server's streams", scrubUsage, (*e).scrub},
		{"takeover", "takeover [flags]", "list the streams that come over from nats-server", takeoverUsage, (*e).takeover},
		{"backups", "backups COMMAND", "save streams in the bucket, or restore them", backupsUsage, (*e).backups},
		{name: "backups list", run: (*e).listBackups},
		{name: "backups fetch", run: (*e).fetchBackups},
		{name: "backups restore", usage: restoreUsage, run: (*e).restoreBackups},
		{name: "backups now", usage: nowUsage, run: (*e).saveNow},
		{name: "backups give-up", run: (*e).giveUpLosses},
		{name: "backups remove", run: (*e).removeBackups},
		{"completion", "completion SHELL", "print the completion for bash, zsh or fish", completionUsage, (*e).completion},
		{"version", "version", "print the version", "", (*e).version},
		{"help", "help [COMMAND]", "explain a command and its flags", "", (*e).help},
		{name: "login", usage: connectUsage},
	}
}

// commandOf returns the command with these words, or the zero value.
func commandOf(words ...string) command {
	for _, c := range commands() {
		if slices.Equal(strings.Fields(c.name), words) {
			return c
		}
	}
	return command{}
}

// commandsAfter returns the words that may follow a command, or the first words for "".
func commandsAfter(first string) (words []string) {
	for _, c := range commands() {
		if word, ok := strings.CutPrefix(c.name, first+" "); ok || (first == "" && c.synopsis != "") {
			words = append(words, word)
		}
	}
	return words
}

// dispatch runs the command that args begin with.
func (env *environment) dispatch(args []string) error {
	for n := min(len(args), 2); n > 0; n-- {
		if c := commandOf(args[:n]...); c.run != nil {
			return c.run(env, args[n:])
		}
	}
	return unknownCommand(args)
}

// usage returns the general help.
func usage() string {
	text := "Weir, a messaging server that speaks the NATS protocol.\n\nUsage:\n"
	for _, c := range commands() {
		if c.synopsis != "" {
			text += fmt.Sprintf("    weir %-16s  %s\n", c.synopsis, c.summary)
		}
	}
	return text + serverFlags
}

// help prints the help of a command, or the general one.
func (env *environment) help(args []string) error {
	words := strings.Fields(strings.Join(args, " "))
	if len(words) == 0 || strings.HasPrefix(words[0], "-") {
		words = []string{"help"}
	}
	c := commandOf(words...)
	if c.name == "" {
		return unknownCommand(words)
	}
	fmt.Fprint(env.stdout, cmp.Or(c.usage, commandOf(words[0]).usage, usage()))
	return nil
}

func (env *environment) version([]string) error {
	env.printVersion()
	return nil
}

// otherWords maps commands that people try, and that do not exist, to the right command. The signal
// stop is not among them, because it kills the server.
var otherWords = map[string]string{
	"reload": "weir --signal reload", "stop": "weir --signal term", "drain": "weir --signal ldm", "start": "weir serve", "run": "weir serve",
	"check": "weir -t -c FILE", "restore": "weir backups restore", "problems": "weir status", "plan": "weir apply --dry-run -c FILE",
	"backups ls": "weir backups list", "jobs ls": "weir jobs list", "letters ls": "weir letters list", "login": "weir help login",
}

// natsCommands are commands of the nats command line.
var natsCommands = []string{"account", "consumer", "context", "kv", "object", "pub", "publish", "request", "stream", "sub", "subscribe"}

// unknownCommand returns the error for arguments that do not begin with a command. If possible, the
// error suggests the intended command.
func unknownCommand(args []string) error {
	typed := strings.Join(typedCommand(args), " ")
	if meant := suggest(args); meant != "" {
		return fmt.Errorf("unknown command %q; did you mean %q?", typed, meant)
	}
	return fmt.Errorf("unknown command %q; see weir help", typed)
}

// typedCommand returns the words of args that were meant as a command.
func typedCommand(args []string) []string {
	if len(args) > 1 && commandOf(args[0]).run != nil {
		return args[:2]
	}
	return args[:1]
}

// suggest returns the command that args may mean, or "" if they are right or resemble none.
func suggest(args []string) string {
	words := typedCommand(args)
	typed, known, last := strings.Join(words, " "), words[:len(words)-1], words[len(words)-1]
	switch closest := config.Closest(commandsAfter(strings.Join(known, "")), last); {
	case otherWords[typed] != "":
		return otherWords[typed]
	case slices.Contains(natsCommands, typed):
		return "nats " + strings.Join(args[:min(len(args), 2)], " ")
	case len(known) == 0 && strings.HasSuffix(typed, ".conf"):
		return "weir -c " + typed
	case closest != "" && closest != last:
		return "weir " + strings.TrimSuffix(typed, last) + closest
	}
	return ""
}

// flagError adds the intended flag to an error of the flag package, and where to find help.
func flagError(set *flag.FlagSet, err error, help string) error {
	var names []string
	set.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if typed, unknown := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); unknown && len(typed) > 3 {
		meant := config.Closest(names, typed)
		if typed == "pass" && slices.Contains(names, "password") { // the server's flag
			meant = "password"
		}
		if meant != "" {
			return fmt.Errorf("%w (did you mean --%s?); see %s", err, meant, help)
		}
	}
	return fmt.Errorf("%w; see %s", err, help)
}
