package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/internal/config"
)

// usages has the help of each command.
var usages = map[string]string{
	"serve": usage, "help": usage, "version": usage, "dev": devUsage, "status": statusUsage, "health": healthUsage, "scrub": scrubUsage, "takeover": takeoverUsage,
	"backups": backupsUsage, "backups list": backupsUsage, "backups fetch": backupsUsage, "backups remove": backupsUsage,
	"login": connectUsage, "alarms": alarmsUsage, "apply": applyUsage, "jobs": jobsUsage, "letters": lettersUsage,
	"hold": holdUsage, "upgrade": upgradeUsage, "upgrade finish": upgradeUsage, "backups give-up": backupsUsage, "backups restore": restoreUsage, "backups now": nowUsage,
}

// help prints the help of a command, or the general one.
func (env *environment) help(args []string) error {
	command := strings.Join(args, " ")
	if command == "" || strings.HasPrefix(command, "-") {
		command = "help"
	}
	text, ok := usages[command]
	if !ok {
		return unknownCommand(args)
	}
	fmt.Fprint(env.stdout, text)
	return nil
}

// otherWords maps commands that people try, and that do not exist, to the right command.
var otherWords = map[string]string{
	"reload": "weir --signal reload", "stop": "weir --signal stop", "drain": "weir --signal ldm", "start": "weir serve", "run": "weir serve",
	"check": "weir -t -c FILE", "restore": "weir backups restore", "problems": "weir status", "backups ls": "weir backups list",
}

// natsCommands are commands of the nats command line.
var natsCommands = []string{"account", "consumer", "context", "kv", "object", "pub", "publish", "request", "stream", "sub", "subscribe"}

// unknownCommand returns the error for arguments that do not begin with a command. If possible, the
// error suggests the intended command.
func unknownCommand(args []string) error {
	command := args[0]
	if command == "backups" && len(args) > 1 {
		command += " " + args[1]
	}
	meant := otherWords[command]
	switch closest := config.Closest(slices.Sorted(maps.Keys(usages)), command); {
	case meant != "":
	case slices.Contains(natsCommands, command):
		meant = "nats " + strings.Join(args[:min(len(args), 2)], " ")
	case strings.HasSuffix(command, ".conf"):
		meant = "weir -c " + command
	case closest != "" && closest != command:
		meant = "weir " + closest
	default:
		return fmt.Errorf("unknown command %q; see weir help", command)
	}
	return fmt.Errorf("unknown command %q; did you mean %q?", command, meant)
}
