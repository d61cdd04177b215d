/**
 * `synod completion` prints a shell script that completes commands and flags. The script reads them from `--help` at
 * completion time, so it stays correct after an upgrade.
 */
import type { Command } from '../args/dispatch.ts';
import { EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { type Call, FlagError } from '../args/flags.ts';

export const COMPLETION: Command = {
  words: '<bash|zsh|fish>',
  summary: 'Prints a shell script that completes commands and flags.',
  examples: ['synod completion bash > ~/.local/share/bash-completion/completions/synod'],
  flags: [],
  exits: [EXIT_OK, EXIT_USAGE],
  run: runCompletion,
};

/**
 * The bash completion script. It parses the help text, in which a command begins an indented line and a flag begins
 * with two dashes.
 */
const BASH = `_synod() {
  local word=\${COMP_WORDS[COMP_CWORD]} at=1 help words
  # A group of commands, such as member, lists its own.
  while
    help=$(synod "\${COMP_WORDS[@]:1:at-1}" --help 2> /dev/null)
    words=$(sed -nE '/^Commands:/,$ s/^  ([a-z]+) .*/\\1/p' <<< "$help")
    [ -n "$words" ] && [ "$at" -lt "$COMP_CWORD" ]
  do at=$((at + 1)); done
  [ -n "$words" ] || words=$(grep -oE -- '--[a-z][a-z-]*' <<< "$help" | sort -u)
  COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -o default -F _synod synod
`;

const SCRIPTS: Readonly<Record<string, string>> = {
  bash: BASH,
  zsh: `autoload -U +X bashcompinit && bashcompinit\n${BASH}`,
  fish: `function __synod_words
  set -l typed (commandline -opc)[2..]
  set -l path
  while set -l help (synod $path --help 2> /dev/null)
    contains Commands: $help; or begin; string match -ar -- '--[a-z][a-z-]*' $help | sort -u; return; end
    set -q typed[1]; or begin; string match -rg -- '^  ([a-z]+) ' $help; return; end
    set -a path $typed[1]
    set -e typed[1]
  end
end
complete -c synod -n __fish_use_subcommand -f
complete -c synod -a '(__synod_words)'
`,
};

async function runCompletion({ words }: Call): Promise<number> {
  const shell = words[0] ?? '';
  if (!Object.hasOwn(SCRIPTS, shell)) {
    throw new FlagError('<shell>', `expected one of ${Object.keys(SCRIPTS).join(', ')}, got '${shell.slice(0, 40)}'`);
  }
  process.stdout.write(SCRIPTS[shell] as string);
  return EXIT_OK;
}
