// Builds the manual into bin/site. `make site` copies this directory to bin/site-tools/.vitepress, beside the installed packages, and runs
// this file from the root of the repository.
import fs from 'node:fs'
import { build } from 'vitepress'
import { check } from './check.js'
import config from './config.js'
import { stage } from './manual.js'

fs.rmSync(config.srcDir, { recursive: true, force: true })
stage(config.srcDir)
fs.cpSync('admin/ui/favicon.svg', `${config.srcDir}/public/favicon.svg`)
await build('bin/site-tools')

const problems = check(config.outDir, config.base)
for (const problem of problems) console.error(problem)
if (problems.length > 0) process.exit(1)
console.log('The site is in bin/site. To read it: python3 -m http.server -b 127.0.0.1 -d bin/site')
