package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const completionUsage = `Prints a script with which a shell completes the commands and flags of weir. The
packages install these scripts.

Usage:
    source <(weir completion bash)
    weir completion zsh > "${fpath[1]}/_weir"
    weir completion fish | source
`

// shells has a script for each shell, and the form of one case in it. A script matches the finished
// arguments, each followed by a space, first with the cases of flags and else with those of words.
var shells = map[string]struct{ script, oneCase string }{
	"bash": {`# completion of weir for bash
_weir() {
	local current=${COMP_WORDS[COMP_CWORD]} before="${COMP_WORDS[*]:1:COMP_CWORD-1} " offers=
	if [[ $current == -* ]]; then
		case $before in
%s		esac
	else
		case $before in
%s		esac
	fi
	COMPREPLY=($(compgen -W "$offers" -- "$current"))
}
complete -o default -F _weir weir
`, "\t\t%s\"%s \"%s) offers=\"%s\" ;;\n"},
	"zsh": {`#compdef weir
local before="${words[2,CURRENT-1]} " offers=
if [[ $PREFIX == -* ]]; then
	case $before in
%s	esac
else
	case $before in
%s	esac
fi
if [[ -n $offers ]]; then compadd -- ${=offers}; else _files; fi
`, "\t%s\"%s \"%s) offers=\"%s\" ;;\n"},
	"fish": {`# completion of weir for fish
function __weir_offers
	set -l before (commandline -opc)
	set -e before[1]
	set -l offers
	if string match -q -- '-*' (commandline -ct)
		switch "$before "
%s		end
	else
		switch "$before "
%s		end
	end
	set -q offers[1]; and printf '%%s\n' $offers
end
complete -c weir -f -n '__weir_offers >/dev/null' -a '(__weir_offers)'
`, "\t\tcase '%s%s %s'; set offers %s\n"},
}

func (env *environment) completion(args []string) error {
	set := flag.NewFlagSet("weir completion", flag.ContinueOnError)
	if ok, err := env.parse(set, args, completionUsage); !ok {
		return err
	}
	shell, known := shells[set.Arg(0)]
	if !known || set.NArg() > 1 {
		return errors.New("completion takes bash, zsh or fish")
	}
	offer := func(start, text, end string, offers []string) string {
		return fmt.Sprintf(shell.oneCase, start, text, end, strings.Join(offers, " "))
	}
	flags := ""
	words := offer("", "", "", commandsAfter("")) + offer("", "help", "", commandsAfter("")) +
		offer("", "completion", "", slices.Sorted(maps.Keys(shells))) +
		offer("*", "--state", "", listedStates) + offer("*", "--signal", "", slices.Sorted(maps.Keys(signalCommands)))
	for _, c := range slices.Backward(commands()) { // two words come before their first
		if c.usage != "" && c.run != nil {
			flags += offer("", c.name, "*", flagsIn(c.usage))
		}
		if next := commandsAfter(c.name); len(next) > 0 {
			words += offer("", c.name, "", next)
		}
	}
	_, err := fmt.Fprintf(env.stdout, shell.script, flags+offer("*", "", "", flagsIn(serverFlags)), words)
	return err
}

var flagInHelp = regexp.MustCompile(`\s(--?[a-zA-Z][\w-]*)`)

// flagsIn returns the flags that the help of a command names.
func flagsIn(help string) []string {
	list := []string{"--help"}
	for _, m := range flagInHelp.FindAllStringSubmatch(strings.Replace(help, loginUsage, connectUsage, 1), -1) {
		list = append(list, m[1])
	}
	slices.Sort(list)
	return slices.Compact(list)
}
