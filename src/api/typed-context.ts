/**
 * The TypeScript types of `call`, `read` and `index` in a handler's context.
 *
 * Once a call names one type argument, as `call<typeof shop>(key, command)` does, TypeScript infers no other, so the
 * command cannot select the result through a type parameter. It can select an overload:
 *
 *   the machine ─▶ a route for each handler or index ─▶ a list of them ─▶ overload N takes the arguments of route N
 *
 * The order of the list is the compiler's, and does not matter. The last overload takes the arguments of all routes.
 * It serves a union of commands and the routes beyond `RoutesMax`, and it is the one that the compiler quotes in an error.
 */
import type { RepliesByType } from './typed-calls.ts';
import type { Index, IndexNamed, KindsOf, QueryIndex } from './typed-kinds.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
type Untyped = any;

type Use = 'call' | 'read' | 'index';

/** A handler or an index. `name` is unique within its kind. */
interface Route<Name = unknown, Message = unknown, Result = unknown> {
  name: Name;
  message: Message;
  result: Result;
}

/** The members of the union `Messages` that may have this `type`. */
type WithType<Messages, Type> = Messages extends { type: Type }
  ? Messages
  : Messages extends { type?: infer Types }
    ? Type extends Types
      ? Messages & { type: Type }
      : never
    : never;

/** The message of a handler whose parameter has the type `Own`. */
type OwnMessage<Own, Type> = 0 extends 1 & Own
  ? { type: Type; [field: string]: Untyped }
  : unknown extends Own
    ? { type: Type }
    : { type: Type } & Omit<Own, 'type'>;

/** One handler without an annotation makes `Messages` any. The parameter of each handler then counts. */
type HandlerRoutes<Messages, Reply> = 0 extends 1 & Reply
  ? Route<0, Messages, Reply>
  : [Reply] extends [never]
    ? Route<0, Messages, never>
    : [Reply] extends [RepliesByType<infer Replies, infer Own>]
      ? {
          [Type in keyof Replies]: Route<
            Type,
            0 extends 1 & Messages
              ? OwnMessage<Type extends keyof Own ? Own[Type] : Untyped, Type>
              : WithType<Messages, Type>,
            Replies[Type]
          >;
        }[keyof Replies]
      : Route<0, Messages, Reply>;

type PrivateRoutes<Kind> = Kind extends { '~declared'?: { messages: infer Messages; called?: infer Called } }
  ? [Messages] extends [never]
    ? never
    : HandlerRoutes<Messages, Called>
  : never;

type PublicRoutes<Kind, Option extends string> = Kind extends {
  definition: Record<Option, (state: never, message: infer Messages, context: never) => infer Reply>;
}
  ? HandlerRoutes<Messages, Reply>
  : never;

type InQuery<Opened> =
  Opened extends Index<infer Key, infer Value, infer Parts> ? QueryIndex<Key, Value, Parts> : never;

type IndexRoutes<Kind, Key> = Kind extends { '~declared'?: { indexes: infer Indexes } }
  ? { [Name in keyof Indexes]: Route<Name, Name, InQuery<IndexNamed<Indexes, Name, Key>>> }[keyof Indexes]
  : never;

type KeyWith<Prefix> = `${Prefix & string}${string}`;

type RoutesOf<Kind, Prefix, For extends Use> = For extends 'call'
  ? PublicRoutes<Kind, 'apply'> | PrivateRoutes<Kind>
  : For extends 'read'
    ? PublicRoutes<Kind, 'query'>
    : IndexRoutes<Kind, KeyWith<Prefix>>;

type Field<Routes, Name extends keyof Route> = Routes extends Route ? Routes[Name] : never;

/** Some member of a union. */
type OneOf<Union> = (Union extends unknown ? (take: () => Union) => void : never) extends (take: infer All) => void
  ? All extends () => infer Member
    ? Member
    : never
  : never;

/** The parameters and the result of one overload. */
type Signature = [key: string, message: unknown, result: unknown];
type SignatureOf<Routes, Prefix> = [KeyWith<Prefix>, Field<Routes, 'message'>, Field<Routes, 'result'>];

/** Puts the signature of each route in front of `List`. */
type ListRoutes<Routes, Prefix, List extends unknown[], Next = Route<OneOf<Field<Routes, 'name'>>>> = [Routes] extends [
  never,
]
  ? List
  : ListRoutes<Exclude<Routes, Next>, Prefix, [SignatureOf<Extract<Routes, Next>, Prefix>, ...List]>;

/** Lists the signatures of all kinds. Those of the prefix '' come last, because they take any key. */
type ListKinds<
  Kinds,
  For extends Use,
  Left = keyof Kinds,
  List extends unknown[] = [],
  Prefix = '' extends Left ? '' : OneOf<Left>,
> = [Left] extends [never]
  ? List
  : ListKinds<
      Kinds,
      For,
      Exclude<Left, Prefix>,
      ListRoutes<RoutesOf<Kinds[Prefix & keyof Kinds], Prefix, For>, Prefix, List>
    >;

type SignatureAt<M, For extends Use, At extends number> =
  ListKinds<KindsOf<M>, For> extends Record<`${At}`, infer Found extends Signature> ? Found : [never, never, never];

/** The number of routes that get an overload of their own. */
type RoutesMax = 100;

type Overload<For extends Use, At extends number> = For extends 'index'
  ? <M>(name: SignatureAt<M, For, At>[1]) => SignatureAt<M, For, At>[2]
  : <M>(key: SignatureAt<M, For, At>[0], message: SignatureAt<M, For, At>[1]) => SignatureAt<M, For, At>[2];

type Overloads<For extends Use, Done extends unknown[] = [], All = unknown> = Done['length'] extends RoutesMax
  ? All
  : Overloads<For, [...Done, unknown], All & Overload<For, Done['length']>>;

/** Here and below, the condition keeps the alias, with all kinds spelled out, out of the compiler's errors. */
type AllOf<M, For extends Use, Name extends keyof Route, Kinds = KindsOf<M>> = Kinds extends unknown
  ? {
      [Prefix in keyof Kinds]: Field<RoutesOf<Kinds[Prefix], Prefix, For>, Name>;
    }[keyof Kinds]
  : never;

type KeyWithMessage<Kinds, For extends Use> = Kinds extends unknown
  ? {
      [Prefix in keyof Kinds]: [key: KeyWith<Prefix>, message: Field<RoutesOf<Kinds[Prefix], Prefix, For>, 'message'>];
    }[keyof Kinds]
  : never;

/** Only an argument of the type any fits this. It would otherwise select the first route, and get that result. */
interface OnlyAny {
  '~any': never;
}

/** Without a type argument, the first overload applies, and nothing is checked. */
type AtKey<For extends Use> = ((key: string, message: unknown) => Untyped) &
  (<M>(key: KeyWith<keyof KindsOf<M>>, message: OnlyAny) => AllOf<M, For, 'result'>) &
  Overloads<For> &
  (<M>(
    ...given: M extends unknown
      ? unknown extends M
        ? [key: string, message: unknown]
        : KeyWithMessage<KindsOf<M>, For>
      : never
  ) => AllOf<M, For, 'result'>);

/** The type of `context.call`. */
export interface CallKey extends AtKey<'call'> {}
/** The type of `context.read`. */
export interface ReadKey extends AtKey<'read'> {}

/** A union of different indexes would have no method that can be called. */
type AnyIndexOf<M, All = AllOf<M, 'index', 'result'>> = [All] extends [OneOf<All>] ? All : QueryIndex<Untyped>;

type ByName = ((name: string) => QueryIndex) &
  (<M>(name: OnlyAny) => AnyIndexOf<M>) &
  Overloads<'index'> &
  (<M>(name: unknown extends M ? string : AllOf<M, 'index', 'message'>) => AnyIndexOf<M>);

/** The type of `context.index`. */
export interface OpenIndex extends ByName {}
