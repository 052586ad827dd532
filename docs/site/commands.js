// Generates the command reference from the binary's help. Its pages exist only on the site, so they cannot become stale.
import { execFileSync } from 'node:child_process'

// connectionFlag matches the help of the TLS, SASL and profile flags, which most commands share.
const connectionFlag = /^ +--(tls|sasl-|profile |config-file |command-config |client-id ).*\n/gm

const fenced = (text) => '```text\n' + text.replace(/^ {2}/gm, '').trimEnd() + '\n```\n'

// help returns a command's description, and its sections by their titles. `streambus help` never runs the command.
function help(words) {
  const text = execFileSync(process.env.STREAMBUS_BIN, ['help', ...words], { encoding: 'utf8' }).replace(/^Use "streambus .*\n$/m, '')
  const usage = text.indexOf('\nUsage:\n')
  if (usage < 0) throw new Error(`streambus help ${words.join(' ')} prints no usage`)
  const sections = [...text.slice(usage).matchAll(/^(\S.*):\n((?: .*\n|\n)*)/gm)].map(([, title, body]) => [title, body])
  return { description: text.slice(0, usage).trim(), sections }
}

const listsCommands = (title) => !/^(Usage|Aliases|Examples|Flags|Global Flags)$/.test(title)

const commandsIn = (body) => [...body.matchAll(/^ {2}(\S+) +(.+)/gm)].map(([, name, summary]) => ({ name, summary }))

// prose converts plain text to Markdown. Indented lines keep their layout.
const prose = (text) =>
  `${text}\n`.replace(/(?:^[ \t].*\n)+|[\\`*_<[#|~]/gm, (match) => (match.length > 1 ? `\n${fenced(match)}\n` : `\\${match}`))

// flagTable converts the help of flags, in which a description can continue on further lines.
function flagTable(body) {
  const rows = body.trim().split(/\n {2,6}(?=-)/).map((entry) => {
    const [flag, ...description] = entry.split(/\s{2,}/)
    return `| \`${flag}\` | ${prose(description.join(' ')).trim()} |\n`
  })
  return `| Flag | Description |\n|---|---|\n${rows.join('')}`
}

// describe returns the Markdown of a command and its subcommands.
function describe(words, sharedFlags) {
  const { description, sections } = help(words)
  let text = `${'#'.repeat(words.length)} ${words.length > 1 ? '' : 'streambus '}${words.join(' ')}\n\n${prose(description)}\n`
  let subcommands = ''
  for (const [title, body] of sections) {
    if (listsCommands(title)) {
      subcommands += commandsIn(body).map(({ name }) => describe([...words, name], sharedFlags)).join('')
      continue
    }
    const connects = body.match(connectionFlag)?.join('').replace(/ +/g, ' ') === sharedFlags.replace(/ +/g, ' ')
    const own = (connects ? body.replace(connectionFlag, '') : body).replace(/^ +-h, --help .*\n/m, '')
    if (own.trim()) text += `**${title}**\n\n${title.endsWith('Flags') ? flagTable(own) : fenced(own)}\n`
    if (connects) text += 'It also takes the [connection flags](./index.md#connection-flags).\n\n'
  }
  return text + subcommands
}

// commandPages returns the content of each page by its path: an index, and a page for each top-level command.
export function commandPages() {
  const sharedFlags = new Map(help(['topic', 'list']).sections).get('Flags').match(connectionFlag).join('')
  const pages = new Map()
  let index = '# Commands\n\nThese pages have the text of `streambus COMMAND --help`. ' +
    'See also the [exit codes](../getting-started.md#exit-codes) and the [built-in Kafka tools](../kafka-tools.md).\n'
  for (const [title, body] of help([]).sections) {
    if (!listsCommands(title) || title.startsWith('Apache Kafka tools')) continue
    index += `\n## ${title}\n| Command | Purpose |\n|---|---|\n`
    for (const { name, summary } of commandsIn(body)) {
      index += `| [${name}](./${name}.md) | ${summary} |\n`
      pages.set(`commands/${name}.md`, describe([name], sharedFlags))
    }
  }
  return pages.set('commands/index.md', `${index}\n## Connection flags\n${flagTable(sharedFlags)}`)
}
