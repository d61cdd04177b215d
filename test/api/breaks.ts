/**
 * Finds the differences between two sets of reports that can break a program. Members are found by following the types
 * from each export, so an unexported type may be renamed or split. A member's type must keep its literals and built-in
 * types, but is not evaluated. A function must not need more arguments than its shortest overload did.
 */
import type { Reports } from './reports.ts';
import { type Declaration, type Member, parseDeclarations, type Shape } from './shapes.ts';

/** Users write the fields of these types as options, and never construct a complete one. */
const COMPLETED_BY_SYNOD = ['CommonConfig', 'Config', 'NodeConfig', 'ClientEndpointConfig'];

type Declarations = ReadonlyMap<string, Declaration[]>;

/** Returns one line for each difference. */
export function findBreaks(released: Reports, current: Reports): string[] {
  const comparison = new Comparison(parseDeclarations(released.declarations), parseDeclarations(current.declarations));
  const exported = parseExports(current.exports);
  const breaks: string[] = [];
  for (const [entry, { isValue, declared, tier }] of parseExports(released.exports)) {
    if (tier === 'unpromised') continue;
    const now = exported.get(entry);
    if (now === undefined) breaks.push(`${entry} is gone`);
    else if (isValue && !now.isValue) breaks.push(`${entry} is only a type`);
    else comparison.compareDeclarations(declared, now.declared);
  }
  return [...breaks, ...comparison.breaks, ...surfaceBreaks(released.surface, current.surface)];
}

export function parseExports(report: string): Map<string, { isValue: boolean; declared: string; tier?: string }> {
  const lines = report.matchAll(/^(\S+): (value|type) (\S+)(?: = (\S+))?(?: \((\w+)\))?$/gm);
  return new Map(
    [...lines].map(([, from, kind, name, declared = name, tier]) => [
      `${from}: ${name}`,
      { isValue: kind === 'value', declared, tier },
    ]),
  );
}

/** Returns a break for each line of an earlier report that the later one lacks. */
export function missingLines(released: string, current: string): string[] {
  const after = new Set(current.split('\n'));
  const isKept = (line: string): boolean => after.has(line) || after.has(line.replace(' (required)', ''));
  return released
    .split('\n')
    .filter((line) => !isKept(line))
    .map((line) => `${line} is gone or has changed`);
}

function surfaceBreaks(released: string, current: string): string[] {
  const [before, after] = [released, current].map((report) => new Set(report.split('\n')));
  const routeOf = (line: string): string => line.split(' ', 3).join(' ');
  const routes = new Set([...before].map(routeOf));
  const isNewDemand = (line: string): boolean =>
    line.includes(' (required)') && !before.has(line) && routes.has(routeOf(line));
  return [...missingLines(released, current), ...[...after].filter(isNewDemand).map((line) => `${line} is new`)];
}

class Comparison {
  readonly breaks = new Set<string>();
  readonly #before: Declarations;
  readonly #after: Declarations;
  /** The later members that each earlier one was compared with. Types are recursive, so none is compared twice. */
  readonly #compared = new Map<Shape, Set<Shape>>();

  constructor(before: Declarations, after: Declarations) {
    this.#before = before;
    this.#after = after;
  }

  compareDeclarations(earlier: string, later: string): void {
    const [was, is] = [this.#before.get(earlier) ?? [], this.#after.get(later) ?? []];
    this.#compareArity(earlier, was, is);
    this.#compare(was, is);
  }

  #compareArity(name: string, was: readonly Shape[], is: readonly Shape[]): void {
    const [before, after] = [was, is].map((shapes) => Math.min(...shapes.map(({ arity }) => arity ?? Infinity)));
    if (after > before && after < Infinity) this.breaks.add(`${name} has a new required parameter`);
  }

  #compare(was: readonly Shape[], is: readonly Shape[]): void {
    if (!this.#isNewPair(was, is)) return;
    const [before, after] = [membersOf(was, this.#before), membersOf(is, this.#after)];
    for (const [name, members] of before) {
      if (members.every(({ tier }) => tier === 'unpromised')) continue;
      const kept = after.get(name);
      this.#compareArity(`${members[0].owner}: ${name}`, members, kept ?? []);
      if (kept === undefined) this.breaks.add(`${members[0].owner}: ${name} is gone`);
      else if (hasRequired(before, name) && !hasRequired(after, name))
        this.breaks.add(`${members[0].owner}: ${name} has become optional`);
      // The parameters of a constructor are exported themselves, or else internal.
      else if (name !== 'constructor') this.#compare(members, kept);
    }
    for (const [name, members] of after) {
      if (hasRequired(before, name)) continue;
      const added = members.find((member) => member.isRequired && this.#isNewDemand(member));
      if (added !== undefined) this.breaks.add(`${added.owner}: ${name} is a new required member`);
    }
  }

  /**
   * True if the member was added to a type that an earlier program may have constructed, or to its new base. That
   * includes results, such as a status or a context, because tests imitate them.
   */
  #isNewDemand({ owner, name }: Member): boolean {
    const isMadeBySynod = ({ kind }: Declaration): boolean => kind === 'class' || kind === 'const';
    if (COMPLETED_BY_SYNOD.includes(owner) || this.#after.get(owner)?.some(isMadeBySynod)) return false;
    const earlier = this.#before.get(owner);
    if (earlier !== undefined && !hasRequired(membersOf(earlier, this.#before), name)) return true;
    const extendsOwner = ({ kind, references }: Declaration): boolean =>
      kind === 'interface' && references.includes(owner);
    return [...this.#before].some(
      ([type, was]) => !was.some(extendsOwner) && this.#after.get(type)?.some(extendsOwner),
    );
  }

  #isNewPair(was: readonly Shape[], is: readonly Shape[]): boolean {
    let isNew = false;
    for (const shape of was) {
      const partners = this.#compared.get(shape) ?? new Set();
      isNew ||= is.some((partner) => !partners.has(partner));
      this.#compared.set(shape, new Set([...partners, ...is]));
    }
    return isNew;
  }
}

/** Returns the members of `shapes`, and of every declaration that they refer to, by name. */
function membersOf(shapes: readonly Shape[], declarations: Declarations): Map<string, Member[]> {
  const members = new Map<string, Member[]>();
  const reached = new Set(shapes);
  for (const shape of reached) {
    for (const member of shape.members) members.set(member.name, [...(members.get(member.name) ?? []), member]);
    for (const name of shape.references) for (const found of declarations.get(name) ?? []) reached.add(found);
  }
  return members;
}

const hasRequired = (members: ReadonlyMap<string, Member[]>, name: string): boolean =>
  members.get(name)?.some(({ isRequired }) => isRequired) === true;
