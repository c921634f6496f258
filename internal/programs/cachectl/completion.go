package cachectl

import (
	"context"

	"github.com/spf13/cobra"
)

// bashFallback replaces the function that cobra's script calls when the bash-completion package is not installed. Cobra's own
// version needs that package too.
const bashFallback = `
__cachectl_init_completion() {
    local line=${COMP_LINE:0:COMP_POINT}
    COMPREPLY=()
    read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    cword=$((${#words[@]} - 1))
    cur=${words[cword]}
    prev=${words[cword - 1]}
}
`

// completion prints a script that calls cachectl for the candidates.
func completion(_ context.Context, c *call, args []string) error {
	program := &cobra.Command{Use: "cachectl"} // the scripts contain only its name
	switch args[0] {
	case "bash":
		err := program.GenBashCompletionV2(c.out, true)
		c.printf("%s", bashFallback)
		return err
	case "zsh":
		return program.GenZshCompletion(c.out)
	case "fish":
		return program.GenFishCompletion(c.out, true)
	case "powershell":
		return program.GenPowerShellCompletionWithDesc(c.out)
	}
	return usagef("unknown shell %q; expected bash, zsh, fish or powershell", args[0])
}
