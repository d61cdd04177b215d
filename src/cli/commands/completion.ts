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
  local word=\${COMP_WORDS[COMP_CWORD]} words
  if [ "$COMP_CWORD" -eq 1 ]; then
    words=$(synod --help | sed -nE 's/^  ([a-z]+) .*/\\1/p')
  else
    words=$(synod "\${COMP_WORDS[1]}" --help 2> /dev/null | grep -oE -- '--[a-z][a-z-]*' | sort -u)
  fi
  COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -o default -F _synod synod
`;

const SCRIPTS: Readonly<Record<string, string>> = {
  bash: BASH,
  zsh: `autoload -U +X bashcompinit && bashcompinit\n${BASH}`,
  fish: `complete -c synod -n __fish_use_subcommand -a "(synod --help | string match -rg '^  ([a-z]+) ')" -f
complete -c synod -n 'not __fish_use_subcommand' -a "(synod (commandline -opc)[2] --help 2> /dev/null | string match -ar -- '--[a-z][a-z-]*' | sort -u)"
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
