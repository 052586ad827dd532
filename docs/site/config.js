// VitePress's configuration. Its CommonMark parser reads lists, nested code blocks and tables as GitHub does.
import fs from 'node:fs'
import path from 'node:path'
import { slug } from 'github-slugger'
import { sidebar } from './manual.js'

const base = path.posix.join('/', process.env.SITE_BASE ?? '', '/')

// The search functions are serialized into the pages, so they cannot refer to anything else in this file.
const miniSearch = {
  options: {
    // Indexes a property, metric or error code both whole and by its words. A query is not split, so it finds the exact name.
    tokenize: (text) => (text.match(/[\p{L}\p{N}]+(?:[._][\p{L}\p{N}]+)*/gu) ?? []).flatMap((name) => [...new Set([name, ...name.split(/[._]/)])]),
  },
  searchOptions: {
    tokenize: (text) => text.match(/[\p{L}\p{N}]+(?:[._][\p{L}\p{N}]+)*/gu) ?? [],
    combineWith: 'AND',
    fuzzy: 0.1,
    boostDocument: (id) => (/\/source\//.test(id) ? 0.3 : 1),
  },
}

// escapeBraces stops Vue from evaluating {{ }}, as in Helm and Prometheus templates.
const escapeBraces = (html) => html.replaceAll('{{', '&#123;&#123;')

// wrapLongNames lets the names of properties, metrics and classes wrap. One of them would otherwise push a table's last column off the page.
const wrapLongNames = (html) => html.replace(/[\w.,:/]{30,}/g, (name) => name.replace(/[._,/](?=\w)/g, '$&<wbr>'))

function adjustText(md) {
  for (const name of ['text', 'code_inline']) {
    const render = md.renderer.rules[name]
    md.renderer.rules[name] = (...args) => wrapLongNames(escapeBraces(render(...args)))
  }
}

export default {
  title: 'StreamBus',
  description: 'The manual of StreamBus, a Kafka-compatible broker',
  base,
  srcDir: path.resolve('bin/site-tools/pages'),
  outDir: path.resolve('bin/site'),
  head: [['link', { rel: 'icon', href: `${base}favicon.svg` }]],
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: slug }, // the same anchors as on GitHub
    attrs: { disable: true }, // it would remove text in braces
    config: adjustText,
  },
  vite: { build: { chunkSizeWarningLimit: 4096 } }, // the search index, which loads on first use
  themeConfig: {
    logo: '/favicon.svg',
    nav: [
      { text: 'Contents', link: '/contents' },
      { text: 'Commands', link: '/cli' },
      { text: 'Configuration', link: '/configuration' },
      { text: fs.readFileSync('cmd/streambus/VERSION', 'utf8').trim(), link: '/source/CHANGELOG' },
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search: { provider: 'local', options: { detailedView: true, miniSearch } },
  },
}
