/** A value that names its kind. */
export interface Kind {
  readonly type: string;
}

/** The values of one kind. */
export type OfKind<All extends Kind, Type extends All['type']> = Extract<
  All,
  { readonly type: Type }
>;

/** One function for each kind of value: the compiler names a kind that was forgotten. */
export type Subscribers<All extends Kind> = {
  readonly [Type in All['type']]: (value: OfKind<All, Type>) => void;
};

/** Calls the function for this kind of value. */
export function tell<All extends Kind>(subscribers: Subscribers<All>, value: All): void {
  const subscriber = subscribers[value.type as All['type']] as (value: All) => void;
  subscriber(value);
}

/** A union with one kind for each property of `Fields`: `type` is the name of the property, and the other fields are those of its value. */
export type Kinds<Fields> = {
  [Type in keyof Fields]: { readonly type: Type } & Readonly<Fields[Type]>;
}[keyof Fields];

/** One function for each kind of value, which works on a target. */
export type Rules<Target, All extends Kind> = {
  readonly [Type in All['type']]: (target: Target, value: OfKind<All, Type>) => void;
};

/** Calls the rule for this kind of value. */
export function applyRule<Target, All extends Kind>(
  rules: Rules<Target, All>,
  target: Target,
  value: All,
): void {
  (rules[value.type as All['type']] as (target: Target, value: All) => void)(target, value);
}
